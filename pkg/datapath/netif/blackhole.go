package netif

import (
	"errors"
	"net/netip"

	"golang.org/x/sys/unix"
)

// discardPriority is the priority of the speaker's blackhole routing rules. They are evaluated after the rules for
// decapsulated packets (decapPriority). fairlead-lb uses discardPriority+1.
const discardPriority = 80

// Discard adds blackhole routing rules that drop packets which arrive on the given interfaces for the given subnets,
// unless the destination is a local address. Otherwise the node would forward such packets to its gateway, which would
// send them back in a loop. Packets from the node's own processes and pods are not affected. Discard removes the rules
// of earlier calls that are no longer wanted.
func (k *Kernel) Discard(networks []netip.Prefix, interfaces []string) error {
	blackhole := routingRule{priority: discardPriority, protocol: discardProtocol}
	// Look up the local table right before the blackhole rule, so that packets for local addresses are not dropped. The
	// kernel's own rule for that table may come too late, because Cilium moves it from priority 0 to 100.
	local := routingRule{priority: discardPriority - 1, protocol: discardProtocol, table: unix.RT_TABLE_LOCAL}
	if k.RoutedName == StandaloneRouted {
		blackhole.priority++
		// fairlead-lb's rule for the local table must differ from a speaker's, or a speaker on the same host would
		// mistake the rule for its own. It gets a different protocol number, because the next priority is taken by the
		// speaker's blackhole rules.
		local.protocol++
	}

	want := map[int][]routingRule{}
	for _, network := range networks {
		ipFamily := addressFamily(network.Addr())
		for _, name := range interfaces {
			want[ipFamily] = append(want[ipFamily], local.withSelector(name, network), blackhole.withSelector(name, network))
		}
	}

	ours := func(r routingRule) bool {
		return r == local.withSelector(r.iif, r.to) || r == blackhole.withSelector(r.iif, r.to)
	}
	var failures []error
	for _, ipFamily := range []int{unix.AF_INET, unix.AF_INET6} {
		// The error is ignored, because a kernel that cannot list routing rules does not have any. If a rule must be
		// added on such a kernel, syncRules reports the failure.
		have, _ := k.listRules(ipFamily)
		_, err := k.syncRules(ipFamily, have, want[ipFamily], ours)
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// withSelector returns a copy of the rule that matches packets which arrive on interface iif for the subnet to.
func (r routingRule) withSelector(iif string, to netip.Prefix) routingRule {
	r.iif = iif
	r.to = to
	return r
}

// discardProtocol is the routing protocol number that distinguishes the rules of Discard from other programs' rules.
// The number is unassigned in rtnetlink.h.
const discardProtocol = 74
