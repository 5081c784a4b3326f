package netif

import (
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// Fake simulates a Kernel in memory for tests. A lifetime ends only when a test calls Expire.
type Fake struct {
	mu             sync.Mutex
	interfaces     []Interface
	nodeAddresses  []netip.Addr
	routedVIPs     []netip.Addr
	boundLifetimes map[model.Binding]time.Duration
	forms          model.AddressForms
	writes         []string
	dsrBackends    []model.DSRBackend
	gateways       []model.GatewayRoute
	nextHops       []model.NextHop
	successors     map[netip.Addr]int
	decapVIPs      []netip.Addr
	tunnelsUp      []string
	loopAddress    netip.Addr // the address that AddLoopPlaceholder has added
	failOn         func(model.Binding) error
	changed        chan struct{} // closed at the next change of links or addresses
}

// NewFake returns a node with the given interfaces.
func NewFake(interfaces ...Interface) *Fake {
	return &Fake{interfaces: interfaces, boundLifetimes: map[model.Binding]time.Duration{},
		changed: make(chan struct{})}
}

// SetInterfaces replaces the interfaces of the node. The bindings of removed interfaces disappear.
func (f *Fake) SetInterfaces(interfaces ...Interface) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.interfaces = interfaces
	for b := range f.boundLifetimes {
		if !f.hasInterface(b.Interface) {
			delete(f.boundLifetimes, b)
		}
	}
	f.notifyChange()
}

// SetOwn replaces the node's own addresses.
func (f *Fake) SetOwn(own ...netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.nodeAddresses = own
	f.notifyChange()
}

// PodLink behaves like Kernel.PodLink on a node without pod interfaces.
func (f *Fake) PodLink(netip.Addr, int) int { return 0 }

// Own behaves like Kernel.Own.
func (f *Fake) Own() ([]netip.Addr, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.nodeAddresses), nil
}

// Expire removes bindings like the kernel does at the end of their lifetime.
func (f *Fake) Expire(bindings ...model.Binding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range bindings {
		delete(f.boundLifetimes, b)
	}
	f.notifyChange()
}

// FailOn sets a function that can return an error for a binding. Writes of the binding then fail
// with the error. nil removes the function.
func (f *Fake) FailOn(fail func(model.Binding) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failOn = fail
}

// Writes returns the writes since the last call of Writes, for example "bind 10.0.0.1 on eth0",
// "refresh …" or "unbind …".
func (f *Fake) Writes() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	writes := f.writes
	f.writes = nil
	return writes
}

// Lifetime returns the last lifetime of a binding, or 0 for an unbound VIP.
func (f *Fake) Lifetime(b model.Binding) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.boundLifetimes[b]
}

// Interfaces behaves like Kernel.Interfaces.
func (f *Fake) Interfaces() ([]Interface, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.interfaces), nil
}

// Bound behaves like Kernel.Bound.
func (f *Fake) Bound() ([]model.Binding, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	bound := make([]model.Binding, 0, len(f.boundLifetimes))
	for b := range f.boundLifetimes {
		bound = append(bound, b)
	}
	return model.Sorted(bound, model.Binding.Compare), nil
}

// StillBound behaves like Kernel.StillBound if Kernel.Watch noticed every change immediately.
func (f *Fake) StillBound(vips []model.Binding) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !slices.ContainsFunc(vips, func(vip model.Binding) bool {
		_, bound := f.boundLifetimes[vip]
		return !bound
	})
}

// Bind behaves like Kernel.Bind.
func (f *Fake) Bind(bindings []model.Binding, lifetime time.Duration) map[netip.Addr]error {
	f.mu.Lock()
	defer f.mu.Unlock()
	failed := map[netip.Addr]error{}
	for _, b := range bindings {
		if err := f.bind("bind", b, lifetime); err != nil {
			failed[b.Addr] = err
		}
	}
	return failed
}

// Refresh behaves like Kernel.Refresh.
func (f *Fake) Refresh(bindings []model.Binding, lifetime time.Duration) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range bindings {
		if err := f.bind("refresh", b, lifetime); err != nil {
			return err
		}
	}
	return nil
}

func (f *Fake) bind(verb string, b model.Binding, lifetime time.Duration) error {
	if f.failOn != nil {
		if err := f.failOn(b); err != nil {
			return fmt.Errorf("%s %s on %s: %w", verb, b.Addr, b.Interface, err)
		}
	}
	if !f.hasInterface(b.Interface) {
		return fmt.Errorf("%s %s on %s: the node has no such interface", verb, b.Addr, b.Interface)
	}
	f.boundLifetimes[b] = time.Duration(ceilSeconds(lifetime)) * time.Second
	f.writes = append(f.writes, fmt.Sprintf("%s %s on %s", verb, b.Addr, b.Interface))
	return nil
}

func (f *Fake) hasInterface(name string) bool {
	return slices.ContainsFunc(f.interfaces, func(i Interface) bool { return i.Name == name })
}

// Unbind behaves like Kernel.Unbind.
func (f *Fake) Unbind(bindings []model.Binding) map[netip.Addr]error {
	f.mu.Lock()
	defer f.mu.Unlock()
	failed := map[netip.Addr]error{}
	for _, b := range bindings {
		if f.failOn != nil {
			if err := f.failOn(b); err != nil {
				failed[b.Addr] = removeOp.wrapError(b, err)
				continue
			}
		}
		if _, ok := f.boundLifetimes[b]; ok {
			delete(f.boundLifetimes, b)
			f.writes = append(f.writes, fmt.Sprintf(removeOp.errorFormat, b.Addr, b.Interface))
			f.notifyChange()
		}
	}
	return failed
}

// ConfigureDSR behaves like Kernel.ConfigureDSR.
func (f *Fake) ConfigureDSR(dsrBackends []model.DSRBackend) (changed int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Equal(f.dsrBackends, dsrBackends) {
		return 0, nil
	}
	f.dsrBackends = slices.Clone(dsrBackends)
	return 1, nil
}

// SyncRoutesToHolders does nothing, like Kernel.SyncRoutesToHolders on a node that does not have the VIPs' interfaces.
func (f *Fake) SyncRoutesToHolders([]model.Binding) (changed int, err error) { return 0, nil }

// SyncNextHops records the next hops. It reports one change if they differ from those of the previous call.
func (f *Fake) SyncNextHops(hops []model.NextHop) (changed int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !slices.Equal(f.nextHops, hops) {
		changed = 1
	}
	f.nextHops = hops
	return changed, nil
}

// NextHops returns the argument of the last call of SyncNextHops.
func (f *Fake) NextHops() []model.NextHop {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.nextHops
}

// SyncGatewayRoutes records the gateways. It reports one change if they differ from those of the previous call.
func (f *Fake) SyncGatewayRoutes(gateways []model.GatewayRoute, _ []netip.Prefix) (changed int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !reflect.DeepEqual(f.gateways, gateways) {
		changed = 1
	}
	f.gateways = gateways
	return changed, nil
}

// GatewayRoutes returns the gateways of the last call of SyncGatewayRoutes.
func (f *Fake) GatewayRoutes() []model.GatewayRoute {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.gateways
}

// EnsurePolicyLoop behaves like Kernel.EnsurePolicyLoop on a node without routes to its pods. It fails if the function
// set by FailOn returns an error for the first pod's address on interface model.LoopOut.
func (f *Fake) EnsurePolicyLoop(pods []netip.Addr) (loop model.PolicyLoop, changed int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(pods) > 0 && f.failOn != nil {
		if err := f.failOn(model.Binding{Addr: pods[0], Interface: model.LoopOut}); err != nil {
			return model.PolicyLoop{}, 0, err
		}
	}
	if len(pods) == 0 {
		f.loopAddress = netip.Addr{}
	}
	return model.PolicyLoop{Pods: pods}, 0, nil
}

// AddLoopPlaceholder behaves like Kernel.AddLoopPlaceholder. It fails if the function set by FailOn returns an error
// for interface model.LoopIn.
func (f *Fake) AddLoopPlaceholder() (changed int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failOn != nil {
		if err := f.failOn(model.Binding{Addr: speakerMarkers.inUseAddr, Interface: model.LoopIn}); err != nil {
			return 0, err
		}
	}
	f.loopAddress = speakerMarkers.inUseAddr
	return 0, nil
}

// LocalAddresses returns all addresses that calls of the Fake have made local: VIPs and placeholders.
func (f *Fake) LocalAddresses() []netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	local := slices.Concat(f.routedVIPs, f.decapVIPs)
	for binding := range f.boundLifetimes {
		local = append(local, binding.Addr)
	}
	for _, backend := range f.dsrBackends {
		local = append(local, backend.Addr)
	}
	if len(f.tunnelsUp) > 0 {
		local = append(local, speakerMarkers.broughtUpAddr)
	}
	if f.loopAddress.IsValid() {
		local = append(local, f.loopAddress)
	}
	return local
}

// LinkTo returns "eth0", or "" for one of the node's own addresses.
func (f *Fake) LinkTo(to netip.Addr) string {
	if own, _ := f.Own(); slices.Contains(own, to) { // Own never fails
		return ""
	}
	return "eth0"
}

// PodLinks behaves like Kernel.PodLinks on a node without pods.
func (f *Fake) PodLinks() ([]string, error) { return nil, nil }

// DSRAddresses behaves like Kernel.DSRAddresses.
func (f *Fake) DSRAddresses() ([]netip.Addr, error) {
	return slices.Compact(model.Map(f.DSRBackends(), func(b model.DSRBackend) netip.Addr { return b.Addr })), nil
}

// DSRBackends returns the DSR backends of the last call of ConfigureDSR.
func (f *Fake) DSRBackends() []model.DSRBackend {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.dsrBackends
}

// Route behaves like Kernel.Route.
func (f *Fake) Route(vips []netip.Addr, lifetime time.Duration) (changed int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	routed := slices.Clone(vips)
	if lifetime == 0 {
		routed = slices.DeleteFunc(routed,
			func(vip netip.Addr) bool { return !slices.Contains(f.routedVIPs, vip) })
	}
	if slices.Equal(f.routedVIPs, routed) {
		return 0, nil
	}
	f.routedVIPs = routed
	f.writes = append(f.writes, fmt.Sprintf("route %v", routed))
	return 1, nil
}

// Routed returns the VIPs that Route has set, which are those that routers may send to the node.
func (f *Fake) Routed() []netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.routedVIPs
}

// RoutedAddresses behaves like Kernel.RoutedAddresses.
func (f *Fake) RoutedAddresses() ([]netip.Addr, error) { return f.Routed(), nil }

// Close does nothing.
func (f *Fake) Close() {}

func (f *Fake) notifyChange() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// Watch behaves like Kernel.Watch.
func (f *Fake) Watch(ctx context.Context, notify func()) {
	for {
		f.mu.Lock()
		changed := f.changed
		f.mu.Unlock()
		notify()
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// RemoveCiliumAids behaves like Kernel.RemoveCiliumAids on a node without Cilium.
func (*Fake) RemoveCiliumAids() (removed int, err error) { return 0, nil }

// SetForms behaves like Kernel.SetForms. The node answers for a VIP in every form.
func (f *Fake) SetForms(forms model.AddressForms) (changed int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forms = forms
	return 0, nil
}

// IsUnbound behaves like Kernel.IsUnbound.
func (f *Fake) IsUnbound(vip netip.Addr) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return model.Has(f.forms.Unbound, vip)
}

// ListedVIP behaves like Kernel.ListedVIP on a node without Cilium.
func (f *Fake) ListedVIP(bindings []model.Binding) netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range bindings {
		inSubnet := slices.ContainsFunc(f.interfaces, func(i Interface) bool {
			return i.Name == b.Interface && slices.ContainsFunc(i.Prefixes, func(p netip.Prefix) bool { return p.Contains(b.Addr) })
		})
		isUnlisted := inSubnet && slices.Contains(f.forms.LooseARP, b.Interface)
		if b.Addr.Is4() && !isUnlisted && !model.Has(f.forms.Unbound, b.Addr) {
			return b.Addr
		}
	}
	return netip.Addr{}
}

// RemoveUnbound behaves like Kernel.RemoveUnbound on a node without Calico.
func (*Fake) RemoveUnbound() (changed int, err error) { return 0, nil }
