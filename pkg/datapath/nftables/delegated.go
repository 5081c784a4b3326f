package nftables

import (
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// FlushUDPFlows removes the UDP flows of frontends from conntrack, after the frontends went from IPVS to the service
// proxy or back. A flow lasts as long as its client sends, and would keep a way that nobody maintains. FlushUDPFlows
// may run at the same time as the other methods.
func (t *table) FlushUDPFlows(frontends []model.Frontend) error {
	ports := map[netip.AddrPort]bool{}
	for _, f := range frontends {
		if f.Proto == model.UDP {
			ports[netip.AddrPortFrom(f.Addr, f.Port)] = true
		}
	}
	if len(ports) == 0 {
		return nil
	}
	return t.forget(func(f flow) bool { return f.proto == unix.IPPROTO_UDP && ports[f.dst] })
}
