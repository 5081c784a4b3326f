package nftables

import (
	"net/netip"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// ForgetUnanswered removes the conntrack entries that would delay new connections after the death of backends.
//
// A client may reuse the source port of a connection to a backend whose weight is now 0. IPVS then chooses another
// backend, but drops the first SYN if conntrack still has the old entry (net/netfilter/ipvs/ip_vs_core.c,
// ip_vs_conn_uses_old_conntrack). An entry without an answer lasts for two minutes, and with DSR no entry has an
// answer. ForgetUnanswered may run at the same time as the other methods.
func (t *Table) ForgetUnanswered(dead []model.DeadBackend) error { return t.forget(unanswered(dead)) }

// unanswered matches the TCP connections without an answer that lead to dead backends, or that their frontends
// pass on unchanged. Those may lead to any backend, and need no entry.
func unanswered(dead []model.DeadBackend) func(flow) bool {
	frontends, backends := map[netip.AddrPort]bool{}, map[netip.AddrPort]bool{}
	for _, d := range dead {
		frontends[netip.AddrPortFrom(d.Frontend.Addr, d.Frontend.Port)] = true
		backends[d.Backend] = true
	}
	return func(f flow) bool {
		if f.proto != unix.IPPROTO_TCP || f.tcpState != nl.TCP_CONNTRACK_SYN_SENT || !frontends[f.dst] {
			return false
		}
		return backends[f.replySrc] || f.replySrc == f.dst && f.replyDst == f.src
	}
}
