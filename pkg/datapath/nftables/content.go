package nftables

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// content is what varies in the nftables table with the wanted state: set elements, source ranges, and which rule files
// apply.
type content struct {
	elements []element               // sorted, without duplicates
	ranges   map[string]sourceRanges // the source ranges, by the name of their chain
	parts    []string                // the names of the rule files that apply, in the order of the layout
}

func contentOf(s model.NodeState) (content, error) {
	elements, err := elementsOf(s)
	return content{elements, rangesOf(s), partsOf(s)}, err
}

// changedContents returns the table contents for two states, leaving out the VIPs that are the same in both. If any
// source ranges differ, it returns the ranges of all VIPs, because an unchanged VIP may share a chain with a changed
// one.
func changedContents(from, to model.NodeState) (old, wanted content, err error) {
	// Multipath and UsesPortRanges affect the elements of every VIP. If one of them changes, return the complete
	// contents.
	if from.Multipath != to.Multipath || from.UsesPortRanges != to.UsesPortRanges {
		old, err = contentOf(from)
		if err == nil {
			wanted, err = contentOf(to)
		}
		return old, wanted, err
	}
	var before, now model.NodeState
	before.Multipath, now.Multipath = from.Multipath, to.Multipath
	var none model.VIP
	for was, is := range to.VIPs.Since(from.VIPs) {
		before.VIPs = appendIfSet(before.VIPs, was)
		now.VIPs = appendIfSet(now.VIPs, is)
		if old.ranges == nil &&
			!slices.Equal(cmp.Or(was, &none).SourceRanges, cmp.Or(is, &none).SourceRanges) {
			old.ranges, wanted.ranges = rangesOf(from), rangesOf(to)
		}
	}
	old.parts, wanted.parts = partsOf(from), partsOf(to)
	if !reflect.DeepEqual(from.Shared, to.Shared) {
		before.Shared, now.Shared = from.Shared, to.Shared
		// There is a tunnel for each pod and few of them change, so keep only the changed ones.
		before.PodTunnels, now.PodTunnels = nil, nil
		for was, is := range model.Changes(onePerPod(from.PodTunnels), onePerPod(to.PodTunnels),
			model.PodTunnel.Compare) {
			before.PodTunnels = appendIfSet(before.PodTunnels, was)
			now.PodTunnels = appendIfSet(now.PodTunnels, is)
		}
	}
	old.elements, err = elementsOf(before)
	if err == nil {
		wanted.elements, err = elementsOf(now)
	}
	return old, wanted, err
}

func appendIfSet[T comparable](list []T, item T) []T {
	var zero T
	if item == zero {
		return list
	}
	return append(list, item)
}

// Equal reports whether two states need the same table.
func Equal(a, b model.NodeState) bool {
	old, wanted, err := changedContents(a, b)
	return err == nil && wanted.diffFrom(old).size() == 0
}

// rangesOf returns the source ranges of each chain.
func rangesOf(s model.NodeState) map[string]sourceRanges {
	chains := map[string]sourceRanges{}
	name := rangesNames()
	for _, vip := range s.VIPs {
		for _, r := range vip.SourceRanges {
			chains[name(r.Networks)] = sourceRanges{r.Networks, vip.Addr.Is4()}
		}
	}
	return chains
}

// difference contains the changes of a transaction. The fields are listed in the order in which they are applied. A
// chain must be added before the map elements that jump to it, and can be deleted only after those elements are gone.
type difference struct {
	remove    bool // delete the table
	replace   bool // begin with a table that has only empty sets
	keptParts []string
	newParts  []string
	newRanges map[string]sourceRanges
	// emptied are the sets of subnets that change. They are flushed and refilled completely, because kernels differ in
	// how they treat a new subnet that overlaps one that the same transaction deletes.
	emptied       []string
	deletes, adds []element
	oldRanges     map[string]sourceRanges
	oldParts      []string
}

// diffFrom returns the changes from an existing content to c.
func (c content) diffFrom(have content) (d difference) {
	without := func(all, removed map[string]sourceRanges) map[string]sourceRanges {
		rest := maps.Clone(all)
		maps.DeleteFunc(rest, func(chain string, _ sourceRanges) bool {
			_, found := removed[chain]
			return found
		})
		return rest
	}
	d.newRanges = without(c.ranges, have.ranges)
	d.oldRanges = without(have.ranges, c.ranges)
	d.newParts = except(c.parts, have.parts)
	d.oldParts = except(have.parts, c.parts)
	d.keptParts = except(c.parts, d.newParts)
	for old, wanted := range model.Pairs(have.elements, c.elements, element.compare) {
		if len(old) == len(wanted) {
			continue
		}
		changed := old
		if len(changed) == 0 {
			changed = wanted
		}
		if changed[0].network.IsValid() {
			d.emptied = append(d.emptied, changed[0].set)
		} else {
			d.deletes = append(d.deletes, old...)
			d.adds = append(d.adds, wanted...)
		}
	}
	d.emptied = slices.Compact(d.emptied)
	for _, set := range d.emptied {
		for _, e := range c.elements {
			if e.set == set {
				d.adds = append(d.adds, e)
			}
		}
	}
	return d
}

func except(all, removed []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return slices.Contains(removed, name) })
}

// size is the number of parts, chains, sets and elements that change.
func (d difference) size() int {
	return len(d.newParts) + len(d.newRanges) + len(d.emptied) + len(d.deletes) + len(d.adds) +
		len(d.oldRanges) + len(d.oldParts)
}
