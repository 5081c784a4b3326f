package keepalived

import (
	"cmp"
	"slices"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// readSyncGroup merges the addresses, checks and notifications of a vrrp_sync_group's instances into the first
// instance. The map free holds the instances that are not in any sync group yet. readSyncGroup removes this group's
// instances from that map.
func (f *config) readSyncGroup(s *statement, free map[string]*group) {
	members := f.takeMembers(s, free)
	if len(members) == 0 {
		f.skip(s, "omitted because the group has no instance")
		return
	}

	membersHaveWeights := cmp.Or(s.take("sync_group_tracking_weight"), s.take("global_tracking")) != nil
	if membersHaveWeights {
		f.refuseUnequalWeights(members)
	}

	first := members[0]
	for _, other := range members[1:] {
		sameElection := other.priority == first.priority && other.preempt == first.preempt && other.preemptDelay == first.preemptDelay
		if !sameElection {
			f.notes.add(other.from, "this instance now uses the priority and preemption settings of the first instance in its sync group")
		}
		first.addresses = append(first.addresses, other.addresses...)
		first.devices = append(first.devices, other.devices...)
		first.checks = append(first.checks, other.checks...)
		first.notify = append(first.notify, other.notify...)
		other.addresses = nil
	}

	if !membersHaveWeights {
		f.clearInterfaceWeights(first.checks)
		first.checks = f.withoutWeighted(f.refuseWeightedProcesses(first.checks), "in an instance of a sync group")
	}

	hasOwner := slices.ContainsFunc(members, func(g *group) bool { return g.priority == ownerPriority })
	for _, check := range f.readTracked(s) {
		if hasOwner && check.Weight != 0 {
			f.notes.add(check.from, "the weight of this check is not converted, because keepalived ignores weights in a sync group with "+
				"priority 255")
			check.Weight = 0
		}
		first.checks = append(first.checks, check)
	}
	first.notify = append(first.notify, f.readNotify(s, "GROUP", s.takeValue(0), "$(STATE)", "0")...)
}

// takeMembers returns the instances of a sync group, and removes them from free.
func (f *config) takeMembers(s *statement, free map[string]*group) (members []*group) {
	for _, list := range s.takeAll("group") {
		if len(members) > 0 {
			f.skip(list, "this vrrp_sync_group has more than one \"group\" block. Only the first is converted, "+
				"because keepalived ignores the others")
			continue
		}

		for _, entry := range list.block {
			entry.read = true
			for _, name := range entry.takeWords() {
				if free[name] == nil {
					f.notes.add(entry, "%s is ignored because it is not a vrrp_instance, or is already "+
						"in a sync group", yamlfile.Shorten(name))
					continue
				}
				members = append(members, free[name])
				delete(free, name)
			}
		}
	}
	return members
}

// refuseUnequalWeights reports a problem for each instance of a sync group whose weighted checks differ from those of
// the first instance, because the whole group has one priority in lb.yaml.
func (f *config) refuseUnequalWeights(members []*group) {
	first := members[0].weightedChecks()
	for _, other := range members[1:] {
		if !slices.Equal(other.weightedChecks(), first) {
			f.problems.add(other.from, "this instance has different weighted checks than the first instance in its sync group. "+
				"That cannot be converted, because the whole group has one priority in lb.yaml. Move these checks to the vrrp_sync_group")
		}
	}
}

// weightedChecks returns the sorted keys of the checks that have a weight.
func (g *group) weightedChecks() (keys []string) {
	for _, check := range g.checks {
		if check.Weight != 0 {
			keys = append(keys, check.key())
		}
	}
	slices.Sort(keys)
	return keys
}

func (f *config) clearInterfaceWeights(checks []action) {
	for i, check := range checks {
		if check.Interface != "" && check.Weight != 0 {
			f.notes.add(check.from, "the weight of this tracked interface is not converted, because keepalived ignores it when the instance is in "+
				"a sync group")
			checks[i].Weight = 0
		}
	}
}

// refuseWeightedProcesses removes weighted track_process checks, and reports each as a problem. They are the only
// checks whose weight keepalived applies to a single instance of a sync group, which lb.yaml cannot express.
func (f *config) refuseWeightedProcesses(checks []action) (kept []action) {
	for _, check := range checks {
		if check.from.keyword == "process" && check.Weight != 0 {
			f.problems.add(check.from, "the weight applies to only one instance of a sync group, but lb.yaml has one priority for the "+
				"whole group. Move track_process to the vrrp_sync_group")
			continue
		}
		kept = append(kept, check)
	}
	return kept
}
