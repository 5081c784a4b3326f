package plan

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// alike shares one Candidacy among the VIPs with the same settings in the same network. So a changed
// node costs one pass over the nodes for each pool, and not for each VIP.
type alike struct {
	networks networks
	unfit    map[string]bool
	// results are for the present machines, and last for those before. The key is what VIPs have in common.
	results, last map[string]*Candidacy
}

// reset prepares for other machines.
func (a *alike) reset(machines []NodeInfo) {
	*a = alike{networksOf(machines), map[string]bool{}, map[string]*Candidacy{}, a.results}
	for _, machine := range machines {
		for _, vip := range machine.FailedVIPs {
			a.unfit[vip] = true
		}
	}
}

// key returns what a VIP has in common with others, or "" if its candidates are its own. The caller knows
// whether they depend on pods.
func (a *alike) key(vip *v1alpha1.VIP) string {
	addr, err := addressOf(vip)
	spec, network := &vip.Spec, a.networks.around(addr)
	namesAddress := !network.IsValid() && len(spec.Interfaces) == 0 && spec.OnLAN() // see NoInterfaceError
	if err != nil || a.unfit[vip.Name] || namesAddress || spec.WithdrawWithoutBackends {
		return ""
	}
	return a.settings(vip, addr)
}

// settings returns all that decides which nodes may serve a VIP, apart from pods and refusals of kernels.
func (a *alike) settings(vip *v1alpha1.VIP, addr netip.Addr) string {
	spec := &vip.Spec
	all := []any{spec.Pool, spec.Announce, spec.Interfaces, spec.NodeSelector, spec.PreferredNodes, a.networks.around(addr)}
	all = append(all, needs(vip, model.ModuleIPVS), needs(vip, model.ModuleMaglev))
	if spec.MaxAnnouncers > 0 {
		all = append(all, spec.MaxAnnouncers, spec.BGPPeers, addr.Is4())
	}
	key, _ := json.Marshal(append(all, NeedsRelay(vip)))
	return string(key)
}

// share returns the result for a key. A result that has not changed is the same pointer as before.
func (a *alike) share(key string, compute func() Candidacy) *Candidacy {
	if a.results[key] == nil {
		a.results[key] = unlessEqual(a.last[key], new(compute()))
	}
	return a.results[key]
}

// unlessEqual returns now, or last if both have the same content.
func unlessEqual[T any](last, now *T) *T {
	if reflect.DeepEqual(last, now) {
		return last
	}
	return now
}

// networks are the networks of all nodes' interfaces.
type networks struct {
	all     map[netip.Prefix]bool
	lengths []int // sorted
}

func networksOf(machines []NodeInfo) networks {
	n := networks{all: map[netip.Prefix]bool{}}
	for i := range machines {
		for _, item := range machines[i].Interfaces {
			for _, network := range item.Prefixes {
				n.all[network.Masked()] = true
				if !slices.Contains(n.lengths, network.Bits()) {
					n.lengths = append(n.lengths, network.Bits())
				}
			}
		}
	}
	slices.Sort(n.lengths)
	return n
}

// around returns the smallest network that has an address. All larger ones contain it.
func (n networks) around(addr netip.Addr) netip.Prefix {
	for _, bits := range slices.Backward(n.lengths) {
		if network, err := addr.Prefix(bits); err == nil && n.all[network] {
			return network
		}
	}
	return netip.Prefix{}
}
