package datapath

import (
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
)

// FakeKernel has a fake for each layer. Like a real kernel, it keeps its state when a test replaces the Datapath to
// simulate a restart.
type FakeKernel struct {
	Sysctls   *sysctl.Fake
	Table     *nftables.Fake
	IPVS      *ipvs.Fake
	Addresses *netif.Fake
	Announcer *layer2.Fake
	// RemainingAnnounceTime and LastHolder stand in for the election: how much longer the node may announce VIPs, and the
	// addresses of the previous holder of every VIP.
	RemainingAnnounceTime time.Duration
	LastHolder            []netip.Addr
}

// NewFakeKernel returns a kernel whose interface eth0 is in 10.87.0.0/16, as in the lab.
func NewFakeKernel(table *nftables.Fake, services ...model.VirtualService) *FakeKernel {
	eth0 := netif.Interface{Name: "eth0", Up: true, Prefixes: []netip.Prefix{netip.MustParsePrefix("10.87.0.0/16")}}
	return &FakeKernel{
		Sysctls: sysctl.NewFake(), Table: table, IPVS: ipvs.NewFake(services...), Addresses: netif.NewFake(eth0),
		Announcer:             layer2.NewFake(layer2.Config{Allowed: func(netip.Addr) bool { return true }}),
		RemainingAnnounceTime: 3 * time.Second,
	}
}

// Kernel returns the fake layers combined with the given announcer, which may be a real one.
func (f *FakeKernel) Kernel(announcer Announcer) Kernel {
	return Kernel{Sysctls: f.Sysctls, Table: f.Table, IPVS: f.IPVS, Addresses: f.Addresses, Announcer: announcer}
}

// NewDatapath returns the Datapath of a speaker that has just started.
func (f *FakeKernel) NewDatapath() *Datapath {
	return New(f.Kernel(f.Announcer), func() time.Duration { return f.RemainingAnnounceTime }, func(netip.Addr) []netip.Addr { return f.LastHolder })
}

// Bound returns the bound VIPs.
func (f *FakeKernel) Bound() []model.Binding {
	bound, _ := f.Addresses.Bound() // the fake never fails
	return bound
}
