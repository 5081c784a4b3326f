package keepalived

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// member is a group (a vrrp_instance or sync group) as one host's file defines it.
type member struct {
	group
	host string
}

// mergeGroups returns the VIPs of all files. Groups of different files belong together if they share an address.
func (c *converter) mergeGroups(configs []*config, hosts []string) (vips []*lbVIP) {
	var sets [][]member
	setOf := map[netip.Addr]int{}
	withoutFile := slices.Clone(hosts)
	for _, f := range configs {
		withoutFile = slices.DeleteFunc(withoutFile, func(host string) bool { return host == f.host })
		for _, g := range f.groups {
			n, known := findSet(setOf, g)
			if !known {
				n = len(sets)
				sets = append(sets, nil)
			}

			if slices.ContainsFunc(sets[n], func(m member) bool { return m.host == f.host }) {
				c.problems.add(g.from, "this instance shares addresses with another instance. "+
					"Put each address in only one instance, and group the addresses the same way in all files")
				continue
			}
			sets[n] = append(sets[n], member{*g, f.host})
			for _, a := range g.addresses {
				setOf[a.Addr()] = n
			}
		}
	}

	for _, members := range sets {
		if c.output.err() != nil {
			break
		}
		c.checkHighestPriority(members)
		set := c.mergeAddresses(members, hosts)
		c.setElection(set[0], append(members, c.assumeMembers(members, withoutFile)...))
		vips = append(vips, set...)
	}
	return vips
}

func findSet(setOf map[netip.Addr]int, g *group) (int, bool) {
	for _, a := range g.addresses {
		if n, known := setOf[a.Addr()]; known {
			return n, true
		}
	}
	return 0, false
}

// compareRouterIDs reports a problem if two hosts have the same address under different values of virtual_router_id.
// With keepalived they ignore each other's advertisements, so both hold the address.
func (c *converter) compareRouterIDs(first, other address) {
	bothHaveOne := first.routerID != "" && other.routerID != ""
	if bothHaveOne && first.routerID != other.routerID {
		c.problems.add(other.from, "virtual_router_id differs from %s. With keepalived, both hosts therefore hold this address at the same "+
			"time, but with fairlead-lb only one host does. If that is acceptable, use the same virtual_router_id in all files", first.from.place)
	}
}

// checkHighestPriority warns if the weights of a host's checks can raise its priority above 254. keepalived caps
// priorities at 254 and fairlead-lb does not, so the two programs may rank the hosts differently. That is reported as a
// problem if at least two hosts can reach 254, and otherwise only gets a note.
func (c *converter) checkHighestPriority(members []member) {
	const limit = ownerPriority - 1
	highest := slices.DeleteFunc(slices.Clone(members), func(m member) bool { return m.bestPriority() < limit })
	for _, m := range highest {
		switch {
		case m.priority == ownerPriority, m.bestPriority() == limit:
		case len(highest) > 1:
			c.problems.add(m.from, "the weights of the checks can raise the priority above 254. keepalived caps the priority at 254 but "+
				"fairlead-lb does not, so a different host may become MASTER. Lower the priorities so that priority plus weights is at most 254")
		default:
			c.notes.add(m.from, "the weights of the checks can raise the priority to 255 in fairlead-lb, whereas keepalived caps it at 254")
		}
	}
}

// mergeAddresses returns a VIP for each address that the hosts' files list for one group. The addresses of a group move
// together, so every VIP after the first has movesWith set to the first VIP's address.
func (c *converter) mergeAddresses(members []member, hosts []string) (vips []*lbVIP) {
	byAddr := map[netip.Addr]*lbVIP{}
	for _, m := range members {
		for _, a := range m.addresses {
			vip := byAddr[a.Addr()]
			if vip == nil {
				vip = newVIP(a)
				byAddr[a.Addr()] = vip
				vips = append(vips, vip)
				c.output.spend(vip.Address, vip.Name, a.device)
			}
			vip.files++
			c.compareRouterIDs(vip.source, a)
			if a.Prefix != vip.source.Prefix || a.closed != vip.source.closed {
				c.problems.add(a.from, "the prefix length or no_accept differs from %s. "+
					"Use the same settings in all files", vip.source.from.place)
			}
			if a.device == "lo" {
				c.problems.add(a.from, "fairlead-lb cannot announce a VIP on lo. Use the LAN interface instead")
			}
			if a.device != "" {
				vip.Interfaces = appendNew(vip.Interfaces, a.device)
			}
		}
	}

	// The first VIP gets the settings of the group, so it must not be one that the user has to delete.
	mustGo := func(vip *lbVIP) bool {
		return slices.Contains(vip.Interfaces, "lo") || slices.Contains(hosts, vip.source.Addr().String())
	}
	if i := slices.IndexFunc(vips, func(vip *lbVIP) bool { return !mustGo(vip) }); i > 0 {
		vips[0], vips[i] = vips[i], vips[0]
	}
	for i, vip := range vips {
		if i > 0 {
			vip.MovesWith = vips[0].source.Addr().String()
		}
		if vip.files < len(members) {
			c.problems.add(vip.source.from, "another host's file does not list this address in the same vrrp_instance. "+
				"List the same addresses in all files")
		}
		if vip.source.Addr().Is6() {
			c.advice.addAt(vip.source.from.place, "fairlead-lb adds IPv6 VIPs to lo, and does not use them as the source address of the "+
				"host's outgoing connections. Update any scripts or firewall rules that rely on keepalived's behavior")
		}
		if len(vip.Interfaces) > 1 {
			c.advice.add(vip.source.from, "the files use different interfaces (%s), so each host will use the one in the VIP's subnet, or else the first that "+
				"exists on it. If that is wrong for a host, edit the field \"interfaces\" in its copy of lb.yaml", strings.Join(vip.Interfaces, ", "))
		}
	}
	return vips
}

func newVIP(a address) *lbVIP {
	vip := &lbVIP{Address: a.String(), Name: lbName(a.instance), source: a}
	if a.IsSingleIP() {
		vip.Address = a.Addr().String()
	}
	if a.closed {
		vip.Frontends = frontendList{}
	}
	return vip
}

func byPriority(a, b member) int { return cmp.Compare(a.priority, b.priority) }

// assumeMembers guesses the group's settings for the hosts whose keepalived.conf was not given, by copying those of the
// first file. If one of the known hosts has state MASTER, the guessed priority is just below the priorities of all
// known hosts. Otherwise it is just above them.
func (c *converter) assumeMembers(known []member, withoutFile []string) (assumed []member) {
	model := known[0]
	model.priority = min(slices.MaxFunc(known, byPriority).priority+1, ownerPriority)
	if slices.ContainsFunc(known, func(m member) bool { return m.master }) {
		model.priority = max(slices.MinFunc(known, byPriority).priority-1, 1)
	}

	var hosts []string
	for _, host := range withoutFile {
		reaches := func(m member) bool { return len(m.link.peers) == 0 || slices.Contains(m.link.peers, host) }
		if slices.ContainsFunc(known, reaches) {
			assumed = append(assumed, member{model.group, host})
			hosts = append(hosts, host)
		}
	}

	if len(hosts) > 0 {
		c.advice.add(model.from, "no file was given for %s, so the conversion assumes that it has the same settings, with priority %d. "+
			"To use the real settings, pass the files of all hosts", strings.Join(hosts, ", "), model.priority)
	}
	return assumed
}

// setElection sets a VIP's hosts, priorities, preemption, checks and notifications. lb.yaml has one preemption setting
// for all hosts, which is taken from the host with the highest priority.
func (c *converter) setElection(vip *lbVIP, members []member) {
	slices.SortStableFunc(members, func(a, b member) int { return byPriority(b, a) })
	first := members[0]
	vip.Preempt = first.preempt
	// Before keepalived preempts, it waits for VRRP's Master_Down_Interval in addition to preempt_delay. Keep that
	// extra delay, so that a host whose check flaps does not take the VIP.
	if first.preempt {
		vip.PreemptDelaySeconds = min(first.preemptDelay+first.masterDown, maxPreemptDelay)
	}

	vip.Priorities = map[string]int{}
	vip.HostChecks = c.mergeActions(members, func(m member) []action { return m.checks })
	vip.Notify = c.mergeActions(members, func(m member) []action { return m.notify })
	vip.RequireHostChecks = slices.ContainsFunc(vip.HostChecks, func(check action) bool { return check.Weight == 0 })

	weighted := slices.ContainsFunc(vip.HostChecks, func(check action) bool { return check.Weight != 0 })
	for _, m := range members {
		vip.Hosts = append(vip.Hosts, m.host)
		vip.Priorities[m.host] = m.priority
		c.output.spend(m.host, m.host)

		differs := m.preempt != first.preempt || m.preemptDelay != first.preemptDelay
		canOutrank := weighted && m.bestPriority() >= first.worstPriority()
		switch {
		case weighted && m.preempt && !first.preempt:
			c.problems.add(first.from, "nopreempt is set on only some hosts, but lb.yaml has one \"preempt\" setting for all hosts. "+
				"With preemption off, a failing weighted check never moves the VIP. In lb.yaml, set \"preempt\" to true, "+
				"or remove the weights from \"hostChecks\"")
		case canOutrank && first.ignoresNopreempt && !m.preempt:
			c.problems.add(first.from, "the hosts differ in preemption, but lb.yaml has one \"preempt\" setting for all hosts. "+
				"keepalived ignores nopreempt here (because of state MASTER or priority 255), but applies it at %s. "+
				"This affects whether a failing weighted check moves the VIP. Use state BACKUP and a priority below 255 here, "+
				"or remove nopreempt from all files, or remove the weights of the checks", m.from.place)
		case canOutrank && differs:
			c.problems.add(m.from, "nopreempt or preempt_delay differs from %s, but lb.yaml has one preemption setting for all hosts. "+
				"This affects when a failing weighted check moves the VIP. Use the same settings and state BACKUP in all files, "+
				"or remove the weights of the checks", first.from.place)
		case differs:
			c.differs("preemption that differs between hosts")
		}
	}

	c.noteDifferences(vip)
	if weighted && !weightsCanMove(members) {
		c.advice.add(first.from, "a failing check with a weight will not move the VIP, because nopreempt is set or the priorities are "+
			"too far apart. keepalived behaves the same way. To move the VIP when a check fails, remove the weights")
	}
}

// weightsCanMove reports whether the preferred host loses the VIP if all its weighted checks fail.
func weightsCanMove(members []member) bool {
	failing := members[0].worstPriority()
	return slices.ContainsFunc(members[1:], func(m member) bool {
		preempts := m.preempt || members[0].preempt // the host preempts either in keepalived or in the converted lb.yaml
		return preempts && m.bestPriority() > failing
	})
}

// worstPriority is the priority while all checks with a weight fail.
func (g *group) worstPriority() int {
	priority := g.priority
	for _, check := range g.checks {
		priority += min(check.Weight, 0)
	}
	return priority
}

// bestPriority is the priority while all checks pass.
func (g *group) bestPriority() int {
	priority := g.priority
	for _, check := range g.checks {
		priority += max(check.Weight, 0)
	}
	return priority
}

// mergeActions merges the host checks or the notify commands of all hosts into one list, in which an action that
// several hosts have appears once. An action that only some hosts have lists those hosts. If one host has the same
// notify command several times, the copies are kept, because keepalived runs the command for each instance of a sync
// group.
func (c *converter) mergeActions(members []member, actionsOf func(member) []action) (merged []action) {
	index := map[string]int{}
	for _, m := range members {
		repeats := map[string]int{}
		for _, a := range actionsOf(m) {
			c.output.spend(a.Command...)
			c.output.spend(a.User, m.host)
			if c.output.err() != nil {
				return nil
			}

			key := a.key()
			if isNotification := a.Background; isNotification {
				repeats[key]++
				key += strconv.Itoa(repeats[key])
			}
			i, known := index[key]
			if !known {
				i = len(merged)
				index[key] = i
				merged = append(merged, a)
			}
			merged[i].Hosts = appendNew(merged[i].Hosts, m.host)
		}
	}

	for i := range merged {
		if len(merged[i].Hosts) == len(members) {
			merged[i].Hosts = nil
		}
	}
	return merged
}
