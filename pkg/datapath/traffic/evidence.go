package traffic

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// evidence is what one interval tells about the new connections of a backend.
type evidence int

const (
	noEvidence evidence = iota
	answered
	unanswered
	// undecided needs conntrack, because IPVS counts ICMP errors and the packets of old connections as answers.
	undecided
)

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
	active   uint64 // at the end
	frontend model.Frontend
	// isRange says that the backend gets many ports, of which most may be closed.
	isRange bool
	// tunnelled says that the backend also got connections whose answers this node cannot see.
	tunnelled bool
}

func (i *interval) bareSize() uint64 {
	if i.frontend.Addr.Is4() {
		return bareTCP4
	}
	return bareTCP6
}

// errorHeaders returns what an ICMP error adds to the packet that it quotes.
func (i *interval) errorHeaders() uint64 { return i.bareSize() - tcpHeader + icmpHeader }

// byCounters judges an interval without conntrack.
func (i *interval) byCounters() evidence {
	if i.frontend.Proto == model.UDP {
		if i.PacketsOut == 0 || i.isRange {
			return noEvidence // many protocols never answer
		}
		return undecided
	}
	sendsData := i.BytesOut > i.PacketsOut*(i.errorHeaders()+i.bareSize()+maxSYNOptions) // whose ACKs may be bare
	isScan := !sendsData && i.BytesIn < i.PacketsIn*(i.bareSize()+minSYNOptions)
	onlyResets := i.PacketsOut > 0 && i.BytesOut == i.PacketsOut*i.bareSize()
	switch {
	case i.tunnelled:
		return answered // the backend's node judges it
	case i.Connections == 0 || isScan:
		return noEvidence
	case onlyResets && !i.isRange:
		return unanswered
	case i.active < i.Connections:
		return answered // an unfinished handshake stays active for a minute
	}
	return undecided
}

// repeatsHandshakes reports whether there are only handshakes, and the clients repeat their SYNs. The senders of spoofed
// SYNs do not.
func (i *interval) repeatsHandshakes() bool {
	largest := i.bareSize() + maxSYNOptions
	onlyHandshakes := i.BytesIn <= i.PacketsIn*largest && i.BytesOut <= i.PacketsOut*largest
	return onlyHandshakes && 2*i.PacketsIn >= 3*i.Connections
}

// looksRejected reports whether the packets have the sizes of SYNs, and of ICMP errors that quote them. A connection that
// this node itself rejects leaves no conntrack entry.
func (i *interval) looksRejected() bool {
	bareError := i.errorHeaders() + i.bareSize()
	onlySYNs := i.BytesIn <= i.PacketsIn*(i.bareSize()+maxSYNOptions)
	onlyErrors := i.BytesOut >= i.PacketsOut*(bareError+minSYNOptions) && i.BytesOut <= i.PacketsOut*(bareError+maxSYNOptions)
	return onlySYNs && onlyErrors
}

// sample has the progress of a backend's connections in conntrack, by client.
type sample map[netip.AddrPort]model.Progress

// add records an entry. A reset or a datagram counts by whether the backend has replied.
func (s sample) add(entry model.ConntrackEntry) {
	switch {
	case !entry.Replied:
		s[entry.Client] = model.ProgressUnanswered
	case entry.Progress == model.ProgressHalfOpen:
		s[entry.Client] = model.ProgressHalfOpen
	default:
		s[entry.Client] = model.ProgressCompleted
	}
}

// since counts the connections that are new or have made progress, by their progress.
func (s sample) since(before sample) map[model.Progress]uint64 {
	counts := map[model.Progress]uint64{}
	for client, progress := range s {
		if before[client] != progress {
			counts[progress]++
		}
	}
	return counts
}

// hasStuckClient reports whether one address has several half-open connections, which random spoofed addresses have not.
func (s sample) hasStuckClient() bool {
	seen := map[netip.Addr]bool{}
	for client, progress := range s {
		if progress != model.ProgressHalfOpen {
			continue
		}
		if seen[client.Addr()] {
			return true
		}
		seen[client.Addr()] = true
	}
	return false
}

// byConntrack judges an undecided interval. before is nil in the first one, where old connections cannot be told from new
// ones. whole says that the sample has all connections.
func (i *interval) byConntrack(before, now sample, whole bool) evidence {
	if i.frontend.Proto == model.UDP {
		return i.judgeUDP(before, now, whole)
	}
	fresh := now.since(before)
	if before != nil && fresh[model.ProgressCompleted] > 0 {
		return answered
	}
	failed := fresh[model.ProgressUnanswered]
	if i.repeatsHandshakes() && now.hasStuckClient() {
		failed += fresh[model.ProgressHalfOpen] // the answers do not reach the client
	} else if fresh[model.ProgressHalfOpen] > failed {
		return noEvidence // the SYNs are spoofed, or have only just arrived
	}
	mostFailed := failed > 0 && (2*failed >= i.Connections || !whole)
	switch {
	case i.PacketsOut == 0 || i.looksRejected() || mostFailed:
		return unanswered
	case fresh[model.ProgressCompleted] > 0:
		return answered
	}
	return noEvidence
}

// judgeUDP judges a backend for which IPVS has counted answers. If no flow has a reply, all were ICMP errors. An old flow
// keeps its reply while its client sends, so beside such flows the sizes must show errors, too.
func (i *interval) judgeUDP(before, now sample, whole bool) evidence {
	if now.since(nil)[model.ProgressCompleted] == 0 {
		if whole && len(now) > 0 {
			return unanswered
		}
		return noEvidence
	}
	fresh := now.since(before)
	hasNewReply := before != nil && fresh[model.ProgressCompleted] > 0
	switch {
	case hasNewReply || !i.quotesDatagrams():
		return answered
	case whole && fresh[model.ProgressUnanswered] > 0:
		return unanswered
	}
	return noEvidence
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
