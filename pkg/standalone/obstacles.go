package standalone

import (
	"cmp"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/election/leaseless"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
	"github.com/fairlead/fairlead/pkg/speaker"
)

// This file decides whether this host could hold each of its VIPs. An obstacle is the reason why it could not. The
// commands check, status and test, the metrics and the other hosts all get this one verdict.

// hostNetwork is what decides whether a host could hold a VIP, before its kernel is asked.
type hostNetwork struct {
	interfaces []model.Interface // those with a carrier
	own        []netip.Addr
	// ipv6 returns the state of IPv6 on a device.
	ipv6 func(device string) sysctl.IPv6State
}

// isListedFor reports whether the file lists the host with the addresses own for a VIP. All hosts announce a BGP VIP.
func (c *Content) isListedFor(vip *v1alpha1.VIP, own []netip.Addr) bool {
	return lbyaml.HostFilter(c.Order[vip.Name]).Includes(own)
}

// networkObstacle returns why a host's network does not suit a VIP, or the zero value.
func (c *Content) networkObstacle(vip *v1alpha1.VIP, host hostNetwork) reason.Finding {
	// The family comes first, because an interface without IPv6 does not have the VIP's subnet either.
	return cmp.Or(c.familyObstacle(vip, host), c.interfaceObstacle(vip, host))
}

// familyObstacle returns a finding if IPv6 is disabled on a device that an IPv6 VIP needs.
func (c *Content) familyObstacle(vip *v1alpha1.VIP, host hostNetwork) reason.Finding {
	addr := netip.MustParseAddr(vip.Spec.Address)
	if addr.Is4() {
		return reason.Finding{}
	}

	var devices []string
	if vip.Spec.OnLAN() {
		link, _ := nodeinfo.InterfaceFor(host.interfaces, addr, vip.Spec.Interfaces)
		if len(vip.Spec.Interfaces) == 0 {
			link = cmp.Or(link, c.listedInterface(host))
		}
		devices = []string{"lo", cmp.Or(link, "lo")} // the address is on lo, and the proxy NDP entry on the link
	} else {
		devices = []string{netif.StandaloneRouted}
	}

	for _, device := range devices {
		switch state := host.ipv6(device); {
		case state.Unsupported:
			return reason.NoIPv6Kernel.For()
		case state.DisabledBy != "":
			return reason.NoIPv6.For(state.DisabledBy)
		}
	}
	return reason.Finding{}
}

// listedInterface returns the interface of the host's first address in the file, or "".
func (c *Content) listedInterface(host hostNetwork) string {
	for _, listed := range c.Hosts {
		if i := slices.IndexFunc(listed.Addresses, func(addr netip.Addr) bool { return slices.Contains(host.own, addr) }); i >= 0 {
			link, _ := nodeinfo.InterfaceFor(host.interfaces, listed.Addresses[i], nil)
			return link
		}
	}
	return ""
}

// interfaceObstacle returns a finding if the host has no interface that leads to the clients of a Layer 2 VIP.
func (c *Content) interfaceObstacle(vip *v1alpha1.VIP, host hostNetwork) reason.Finding {
	if !vip.Spec.OnLAN() {
		return reason.Finding{}
	}
	addr := netip.MustParseAddr(vip.Spec.Address)
	chosen, err := nodeinfo.InterfaceFor(host.interfaces, addr, vip.Spec.Interfaces)
	inSubnet, _ := nodeinfo.InterfaceFor(host.interfaces, addr, nil)

	switch {
	case err != nil && len(vip.Spec.Interfaces) == 0:
		return reason.NotInVIPSubnet.For(nodeinfo.DescribeInterfaces(host.interfaces))
	case err != nil:
		found := reason.NoSuchInterface.For(strings.Join(vip.Spec.Interfaces, " or "), nodeinfo.DescribeInterfaces(host.interfaces))
		if inSubnet != "" {
			return found.WithRemedy(reason.AddInterface.For(inSubnet))
		}
		return found
	case chosen == inSubnet, inSubnet == "", vip.Spec.Gateway != "":
		return reason.Finding{}
	// A router may forward a VIP to any link, but not an address of the hosts' own LAN.
	case inSubnet == c.listedInterface(host) && host.isOnlyInOtherSubnets(chosen, addr):
		return reason.OtherNetwork.For(chosen, inSubnet)
	}
	return reason.Finding{}
}

// isOnlyInOtherSubnets reports whether an interface has subnets in the IP family of addr, none of which contains it.
func (n hostNetwork) isOnlyInOtherSubnets(name string, addr netip.Addr) bool {
	i := slices.IndexFunc(n.interfaces, func(link model.Interface) bool { return link.Name == name })
	subnets := n.interfaces[i].Prefixes
	hasFamily := slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Addr().Is4() == addr.Is4() })
	return hasFamily && !slices.ContainsFunc(subnets, func(p netip.Prefix) bool { return p.Contains(addr) })
}

// A host waits from minRefusalWait to maxRefusalWait before it takes a VIP again whose address its kernel has refused.
// Without a wait, the hosts would take and drop the VIP in turns. A longer wait delays the recovery.
const minRefusalWait, maxRefusalWait = time.Second, 30 * time.Second

// refusal records that the kernel has refused the address of a VIP. Only a holder tries to add the address, so the
// error does not recur on a standby.
type refusal struct {
	spec    *v1alpha1.VIP // the refused settings
	err     string
	wait    time.Duration
	retryAt time.Time
}

// obstacleTracker follows the obstacles of this host from one reconcile to the next.
type obstacleTracker struct {
	refusals map[string]*refusal // by the name of the VIP
}

// obstacle is the reason why this host could not hold a VIP. blocks is true if the election must not choose the host.
type obstacle struct {
	reason.Finding
	blocks bool
}

// update returns the obstacles by the name of the VIP, and the time after which they change without an event, or 0.
func (t *obstacleTracker) update(
	file *Content, state speaker.HostState, ipv6 func(string) sysctl.IPv6State, now time.Time,
) (obstacles map[string]obstacle, again time.Duration) {
	host := hostNetwork{interfaces: state.Interfaces, own: state.Addresses, ipv6: model.Memoize(ipv6)}
	earlier := t.refusals
	t.refusals, obstacles = map[string]*refusal{}, map[string]obstacle{}

	for _, vip := range file.VIPs {
		if !file.isListedFor(vip, host.own) {
			continue
		}
		// A refusal that has a known cause is not remembered, so that it ends with that cause.
		seen := state.VIP(vip.Name)
		if known := file.knownObstacle(vip, host, seen); known.Found() {
			obstacles[vip.Name] = known
			continue
		}

		switch refused := followRefusal(earlier[vip.Name], vip, seen, now); {
		case refused != nil:
			t.refusals[vip.Name] = refused
			left := refused.retryAt.Sub(now)
			obstacles[vip.Name] = obstacle{reason.RefusedAddress.For(refused.err), left > 0}
			if left > 0 {
				again = min(cmp.Or(again, left), left)
			}
		case seen.Served:
		case seen.KernelError != "":
			obstacles[vip.Name] = obstacle{Finding: reason.RefusedSetup.For(seen.KernelError)}
		// An error of the whole host may be about other VIPs, so it counts only if this one should be bound.
		case seen.Held && state.LastingError != "":
			obstacles[vip.Name] = obstacle{Finding: reason.RefusedSetup.For(state.LastingError)}
		}
	}
	return obstacles, again
}

// knownObstacle returns the obstacle that shows without an attempt to hold the VIP. Only the IP family blocks, because
// the speaker and the elector already act on the other obstacles that are certain.
func (c *Content) knownObstacle(vip *v1alpha1.VIP, host hostNetwork, seen speaker.VIPState) obstacle {
	if found := c.networkObstacle(vip, host); found.Found() {
		return obstacle{found, found.Reason == reason.NoIPv6 || found.Reason == reason.NoIPv6Kernel}
	}
	if vip.Spec.OnLAN() && model.Has(host.own, netip.MustParseAddr(vip.Spec.Address)) {
		return obstacle{Finding: reason.AlreadyConfigured.For()}
	}
	return obstacle{Finding: seen.Exclusion}
}

// followRefusal returns the refusal of a VIP's address after a reconcile, or nil. last may be nil.
func followRefusal(last *refusal, vip *v1alpha1.VIP, seen speaker.VIPState, now time.Time) *refusal {
	if last != nil && !reflect.DeepEqual(last.spec.Spec, vip.Spec) {
		last = nil
	}
	switch {
	case seen.Served:
		return nil
	case seen.KernelError == "":
		return last
	case !seen.Held:
		return nil // the kernel refuses something that a standby needs too, so the datapath keeps trying it
	case last == nil:
		last = &refusal{}
	case now.Before(last.retryAt):
		return last // the same attempt
	}
	wait := min(max(minRefusalWait, 2*last.wait), maxRefusalWait)
	return &refusal{spec: vip, err: seen.KernelError, wait: wait, retryAt: now.Add(wait)}
}

// UpdateObstacles finds this host's obstacles after a reconcile, and tells the elector. It implements
// speaker.Config.OnReconciled.
func (h *Host) UpdateObstacles(state speaker.HostState) (again time.Duration) {
	file := h.File()
	obstacles, again := h.tracker.update(file, state, h.IPv6, time.Now())
	h.obstacles.Store(&obstacles)

	describe := model.Memoize(func(found obstacle) leaseless.Obstacle {
		worded := found.In(reason.OnHosts)
		return leaseless.Obstacle{Cause: worded.Sentence(), Remedy: worded.Remedy(), Blocks: found.blocks}
	})
	elected := map[string]leaseless.Obstacle{}
	for name, found := range obstacles {
		if file.Order[name] != nil {
			elected[name] = describe(found)
		}
	}
	h.Elector.SetObstacles(elected)
	return again
}

// ownObstacle returns why this host could not hold a VIP, or the zero value.
func (h *Host) ownObstacle(vip string) reason.Finding {
	return (*cmp.Or(h.obstacles.Load(), new(map[string]obstacle)))[vip].Finding
}
