package nftables

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
	"github.com/fairlead/fairlead/pkg/model"
)

// ConntrackEntries returns the conntrack entries whose destination is in to, from the calling thread's network
// namespace. A node may have millions of entries, so it stops after reading about limit of them, and then all is false.
func ConntrackEntries(to []netip.Addr, limit int) (tracked []model.ConntrackEntry, all bool, err error) {
	isWanted := model.SetOf(to)
	all, err = eachFlow(func(read int) bool { return read < limit }, func(f flow) {
		if isWanted[f.dst.Addr()] {
			tracked = append(tracked, f.toEntry())
		}
	})
	return tracked, all, err
}

// eachFlow calls visit for each conntrack entry while goesOn returns true, and reports whether it has read the whole
// table.
func eachFlow(goesOn func(read int) bool, visit func(flow)) (all bool, err error) {
	if lacksConntrack() {
		return true, nil
	}
	socket, err := nl.GetNetlinkSocketAt(netns.None(), netns.None(), unix.NETLINK_NETFILTER)
	if err != nil {
		return false, fmt.Errorf("read conntrack: %w", err)
	}
	defer func() { _ = socket.Close() }()

	request := nl.NewNetlinkRequest(int(netlink.ConntrackTable)<<8|nl.IPCTNL_MSG_CT_GET, unix.NLM_F_DUMP)
	request.AddData(&nl.Nfgenmsg{NfgenFamily: unix.AF_UNSPEC, Version: nl.NFNETLINK_V0})
	if err := socket.Send(request); err != nil {
		return false, fmt.Errorf("read conntrack: %w", err)
	}

	for read := 0; goesOn(read); {
		messages, _, err := socket.Receive()
		if err != nil {
			return false, fmt.Errorf("read conntrack: %w", err)
		}
		for _, message := range messages {
			kind := message.Header.Type
			if kind == unix.NLMSG_DONE || kind == unix.NLMSG_ERROR {
				return kind == unix.NLMSG_DONE, nil
			}
			visit(parseFlow(message.Data[min(len(message.Data), nfnetlink.HeaderLen):]))
		}
		read += len(messages)
	}
	return false, nil
}

func (f flow) toEntry() model.ConntrackEntry {
	tracked := model.ConntrackEntry{Client: f.src, To: model.Frontend{Addr: f.dst.Addr(), Port: f.dst.Port()}, Server: f.replySrc.Addr()}
	tracked.Replied = f.status&statusReplied != 0
	tracked.Ending = f.closeState()
	tracked.SecondsLeft = f.secondsLeft
	for name, number := range protocols {
		if number == f.proto {
			tracked.To.Proto = name
		}
	}

	switch {
	case f.tcpState == nl.TCP_CONNTRACK_SYN_SENT:
		tracked.Progress = model.ProgressUnanswered
	case f.tcpState == nl.TCP_CONNTRACK_SYN_RECV:
		tracked.Progress = model.ProgressHalfOpen
	case f.tcpState >= nl.TCP_CONNTRACK_ESTABLISHED && f.tcpState <= nl.TCP_CONNTRACK_TIME_WAIT:
		tracked.Progress = model.ProgressCompleted
	}
	return tracked
}

func (f flow) closeState() model.Ending {
	switch {
	case f.tcpState == nl.TCP_CONNTRACK_CLOSE_WAIT && f.clientClosedFirst:
		return model.ClosedByClient
	case f.tcpState == nl.TCP_CONNTRACK_TIME_WAIT:
		return model.ClosedByBoth
	case f.tcpState == nl.TCP_CONNTRACK_CLOSE:
		return model.ClosedByReset
	}
	return model.NotClosed
}

// IPCTNL_MSG_CT_GET_STATS_CPU and its attributes in linux/netfilter/nfnetlink_conntrack.h.
const (
	getStatistics         = 4
	statisticInsertFailed = 9
	statisticDrop         = 10
)

// ConntrackLosses returns the counters insert_failed and drop of conntrack -S for the calling thread's network namespace.
func ConntrackLosses() (insertFailed, dropped uint64, err error) {
	if lacksConntrack() {
		return 0, 0, nil
	}
	request := nl.NewNetlinkRequest(int(netlink.ConntrackTable)<<8|getStatistics, unix.NLM_F_DUMP)
	request.AddData(&nl.Nfgenmsg{NfgenFamily: unix.AF_UNSPEC, Version: nl.NFNETLINK_V0})
	cpus, err := request.Execute(unix.NETLINK_NETFILTER, 0)
	if err != nil {
		return 0, 0, fmt.Errorf("read the counters of conntrack: %w", err)
	}
	for _, message := range cpus {
		attributes := message[min(len(message), nfnetlink.HeaderLen):]
		insertFailed += nfnetlink.Number(nfnetlink.Attribute(attributes, statisticInsertFailed))
		dropped += nfnetlink.Number(nfnetlink.Attribute(attributes, statisticDrop))
	}
	return insertFailed, dropped, nil
}
