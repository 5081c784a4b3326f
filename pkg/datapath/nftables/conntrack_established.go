package nftables

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
	"github.com/fairlead/fairlead/pkg/model"
)

// The functions in this file act on established TCP connections in the conntrack table of the calling thread's network
// namespace. That includes half-closed connections whose client may still wait for data.

// EachEstablished calls visit for each established TCP connection in conntrack. It stops at the deadline, and reports
// whether it has read the whole table.
func EachEstablished(deadline time.Time, visit func(model.Connection)) (all bool, err error) {
	goesOn := func(int) bool { return time.Now().Before(deadline) }
	return eachFlow(goesOn, func(f flow) {
		if f.isEstablished() {
			visit(f.toConnection())
		}
	})
}

// DeleteEstablished deletes the conntrack entries of the matching established TCP connections.
func DeleteEstablished(match func(model.Connection) bool) error {
	return deleteFlows(matchEstablished(match))
}

// ProlongEstablished sets the conntrack timeout of the matching established TCP connections. The kernel resets the
// timeout with a connection's next packet.
func ProlongEstablished(match func(model.Connection) bool, timeout time.Duration) error {
	seconds := nl.NewRtAttr(nl.CTA_TIMEOUT, binary.BigEndian.AppendUint32(nil, uint32(timeout.Seconds()))).Serialize()
	err := changeFlows(matchEstablished(match), nl.IPCTNL_MSG_CT_NEW, func(listed []byte) []byte {
		header, attributes := listed[:nfnetlink.HeaderLen], listed[nfnetlink.HeaderLen:]
		tuple := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_ORIG, nfnetlink.Attribute(attributes, nl.CTA_TUPLE_ORIG))
		return slices.Concat(header, tuple.Serialize(), seconds)
	})
	if err != nil {
		return fmt.Errorf("prolong connections in conntrack: %w", err)
	}
	return nil
}

func matchEstablished(match func(model.Connection) bool) func(flow) bool {
	return func(f flow) bool { return f.isEstablished() && match(f.toConnection()) }
}

// isEstablished reports whether a TCP connection is established, or the client has closed only its sending side. A
// connection to a local pod has a second entry in another conntrack zone, for the detour that makes NetworkPolicies
// apply (rules/loop.nft). The result is false for that duplicate.
func (f flow) isEstablished() bool {
	return !f.isInPolicyLoopZone() && (f.tcpState == nl.TCP_CONNTRACK_ESTABLISHED || f.closeState() == model.ClosedByClient)
}

func (f flow) toConnection() model.Connection {
	return model.Connection{
		Client: f.src, To: f.dst, Backend: f.replySrc, SourceIP: f.replyDst.Addr(),
		Replied: f.status&statusReplied != 0, DNAT: f.status&statusDNAT != 0, Passed: f.isPassed(), Kept: f.mark&keptMark != 0,
	}
}
