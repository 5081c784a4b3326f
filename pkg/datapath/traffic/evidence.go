package traffic

import "github.com/fairlead/fairlead/pkg/datapath/ipvs"

// Evidence is what one interval tells about the connections of a backend.
type Evidence struct {
	// Answered and Failed count new connections. For UDP one of them is 1 if there were replies, or only ICMP errors.
	Answered, Failed uint64
	// Abandoned counts the connections that their clients have given up, and the backend has not closed.
	Abandoned uint64
	SentData  bool
	// RepliesLost says that the backend accepts connections, and their clients go on repeating their SYNs.
	RepliesLost bool
}

// Sizes in bytes.
const (
	bareTCP4, bareTCP6    = 40, 60 // a packet without options and data, such as a reset
	tcpHeader, icmpHeader = 20, 8
	// The SYN of an operating system has from 8 to 24 bytes of options. Those of scanners and floods have the MSS at most.
	minSYNOptions, maxSYNOptions = 8, 24
)

// interval is what IPVS has counted for a backend between two readings.
type interval struct {
	ipvs.Counters
	is4 bool
}

func (i *interval) bareSize() uint64 {
	if i.is4 {
		return bareTCP4
	}
	return bareTCP6
}

// errorHeaders returns what an ICMP error adds to the packet that it quotes.
func (i *interval) errorHeaders() uint64 { return i.bareSize() - tcpHeader + icmpHeader }

// expectedEntries returns how many of the new connections must show in a share of the conntrack table.
func (i *interval) expectedEntries(share float64) uint64 {
	const fewest = 4 // fewer may be missing by chance, as may half of the mean
	onlyResets := i.BytesOut == i.PacketsOut*i.bareSize()
	if share == 1 || onlyResets {
		return i.Connections
	}
	if expected := uint64(float64(i.Connections) * share / 2); expected >= fewest {
		return expected
	}
	return 0
}

// weighTCP compares the connections that IPVS has counted with the replies in conntrack, which forgets a refused
// connection at once. The counters lag by up to 2 s, so it returns the replies that the next interval may still count.
func (i *interval) weighTCP(fresh progress, expected, early uint64) (found Evidence, uncounted uint64) {
	replied := early + fresh.replied
	found = Evidence{
		Answered:  fresh.completed,
		Failed:    max(fresh.unanswered, expected-min(expected, replied)),
		Abandoned: fresh.abandoned,
		SentData:  i.BytesOut > i.PacketsOut*(i.bareSize()+maxSYNOptions),
	}
	isScan := i.BytesIn < i.PacketsIn*(i.bareSize()+minSYNOptions)
	repeatsSYNs := !isScan && i.Connections > 0 && 2*i.PacketsIn >= 3*i.Connections // spoofed senders do not
	onlyHandshakes := !found.SentData && i.BytesIn <= i.PacketsIn*(i.bareSize()+maxSYNOptions)
	found.RepliesLost = fresh.hasStuckClient && fresh.completed == 0 && repeatsSYNs && onlyHandshakes
	return found, min(fresh.replied, replied-min(expected, replied))
}

// weighUDP tells replies from ICMP errors, which IPVS counts alike. If no flow has a reply, all were errors. An old flow
// keeps its reply while its client sends, so beside such flows the sizes must show errors, too.
func (i *interval) weighUDP(all, fresh progress, whole bool) Evidence {
	switch {
	case i.PacketsOut == 0: // many protocols never answer
	case fresh.completed > 0, all.completed > 0 && !i.quotesDatagrams():
		return Evidence{Answered: 1}
	case !whole:
	case fresh.unanswered > 0, all.completed == 0 && all.unanswered > 0:
		return Evidence{Failed: 1}
	}
	return Evidence{}
}

// quotesDatagrams reports whether the mean answer has about the size of an ICMP error for the mean datagram. Hosts limit
// the rate of their errors, so not each datagram gets one.
func (i *interval) quotesDatagrams() bool {
	const tolerance = 8
	if i.PacketsOut == 0 || i.PacketsIn == 0 {
		return false
	}
	expected := i.BytesIn/i.PacketsIn + i.errorHeaders()
	mean := i.BytesOut / i.PacketsOut
	return mean+tolerance >= expected && mean <= expected+tolerance
}
