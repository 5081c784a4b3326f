package tickle

import (
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

// Host is the real Kernel. It sends from the namespace of the process.
type Host struct {
	*Sender
	Links *netif.Kernel
	// IPVS is nil if the kernel does not have IPVS.
	IPVS *ipvs.Kernel
	// Inside runs a function in the namespace of an isolated datapath. It is nil for a host datapath.
	Inside func(func() error) error
}

func (h Host) inIPVSNamespace(do func() error) error {
	if h.Inside == nil {
		return do()
	}
	return h.Inside(do)
}

// Tracked implements Kernel. With an isolated datapath it reads conntrack in both network namespaces, because the
// connections that kube-proxy forwards are tracked in the host's namespace.
func (h Host) Tracked(deadline time.Time, visit func(model.Connection)) (all bool, err error) {
	all, err = nftables.EachEstablished(deadline, visit)
	if err != nil || h.Inside == nil {
		return all, err
	}
	err = h.Inside(func() (err error) {
		all, err = nftables.EachEstablished(deadline, visit)
		return err
	})
	return all, err
}

// Balanced implements Kernel.
func (h Host) Balanced(deadline time.Time, visit func(model.Connection)) (all bool, err error) {
	err = h.inIPVSNamespace(func() (err error) {
		all, err = ipvs.EachEstablished(deadline, visit)
		return err
	})
	return all, err
}

// OpenConnections implements Kernel.
func (h Host) OpenConnections(f model.Frontend) (map[netip.AddrPort]int, error) {
	if h.IPVS == nil {
		return nil, nil
	}
	return h.IPVS.OpenConnections(f)
}

// Forget implements Kernel.
func (Host) Forget(match func(model.Connection) bool) error { return nftables.DeleteEstablished(match) }

// Prolong implements Kernel.
func (h Host) Prolong(match func(model.Connection) bool, timeout time.Duration) error {
	return h.inIPVSNamespace(func() error { return nftables.ProlongEstablished(match, timeout) })
}

// IsLocal implements Kernel.
func (h Host) IsLocal(addr netip.Addr) bool { return h.Links.IsLocal(addr) }

// Reroute implements Kernel.
func (h Host) Reroute(vip netip.Addr) error { return h.Links.Reroute(vip) }

// LocalClients implements Kernel.
func (h Host) LocalClients() ([]netip.Prefix, error) { return h.Links.LocalClients() }

// DestroySockets implements Kernel.
func (Host) DestroySockets(match func(model.Socket) bool) (int, error) {
	return netif.DestroySockets(match)
}
