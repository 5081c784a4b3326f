package datapath

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// twins are VIPs of an isolated datapath that are also addresses of the host's interface. The host answers
// ARP requests by proxy only for addresses that it does not have. But kube-proxy in ipvs mode gives it the
// VIPs with delegated frontends, on a device that answers no requests. IPv6 needs no twins.
type twins struct {
	host Host

	mu     sync.Mutex
	wanted map[netip.Addr]bool
	// early are the wanted VIPs that the datapath still serves. A twin would take their packets before
	// kube-proxy is ready, so it waits until kube-proxy has bound the address.
	early map[netip.Addr]bool
	bound map[netip.Addr]model.Binding
}

// want sets which VIPs need a twin, and removes the other twins. New twins come with the next refresh.
func (t *twins) want(state model.NodeState) error {
	t.mu.Lock()
	t.wanted, t.early = map[netip.Addr]bool{}, map[netip.Addr]bool{}
	for _, frontend := range state.KubeProxyIPVSFrontends {
		t.wanted[frontend.Addr] = frontend.Addr.Is4()
		if _, served := state.VIPs.Find(frontend.Addr).VirtualService(frontend); served {
			t.early[frontend.Addr] = true
		}
	}
	unwanted := slices.DeleteFunc(slices.Collect(maps.Values(t.bound)), func(b model.Binding) bool { return t.wanted[b.Addr] })
	t.mu.Unlock()
	return joined(t.unbind(unwanted))
}

// bind adds the twins of bound VIPs, or prolongs their lifetimes. It returns the failures.
func (t *twins) bind(bindings []model.Binding, lifetime time.Duration) map[netip.Addr]error {
	t.mu.Lock()
	defer t.mu.Unlock()
	bindings = slices.DeleteFunc(slices.Clone(bindings), func(b model.Binding) bool {
		return !t.wanted[b.Addr] || t.early[b.Addr] && t.host.LinkTo(b.Addr) != ""
	})
	if len(bindings) == 0 {
		return nil
	}
	failed := t.host.Bind(bindings, lifetime)
	for _, binding := range bindings {
		if failed[binding.Addr] == nil {
			t.bound[binding.Addr] = binding
		}
	}
	return failed
}

// unbind removes the twins of VIPs, and returns the failures.
func (t *twins) unbind(bindings []model.Binding) map[netip.Addr]error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var leaving []model.Binding
	for _, binding := range bindings {
		if twin, has := t.bound[binding.Addr]; has {
			leaving = append(leaving, twin)
			delete(t.bound, binding.Addr) // if it stays, its lifetime ends
		}
	}
	if len(leaving) == 0 {
		return nil
	}
	return t.host.Unbind(leaving)
}

func joined(failed map[netip.Addr]error) error {
	return errors.Join(slices.Collect(maps.Values(failed))...)
}

func (a hostAddresses) Bind(bindings []model.Binding, lifetime time.Duration) map[netip.Addr]error {
	failed := a.VIPs.Bind(bindings, lifetime)
	bound := slices.DeleteFunc(slices.Clone(bindings), func(b model.Binding) bool { return failed[b.Addr] != nil })
	maps.Copy(failed, a.twins.bind(bound, lifetime))
	return failed
}

func (a hostAddresses) Refresh(bindings []model.Binding, lifetime time.Duration) error {
	return errors.Join(a.VIPs.Refresh(bindings, lifetime), joined(a.twins.bind(bindings, lifetime)))
}

func (a hostAddresses) Unbind(bindings []model.Binding) map[netip.Addr]error {
	failed := a.VIPs.Unbind(bindings)
	maps.Copy(failed, a.twins.unbind(bindings))
	return failed
}
