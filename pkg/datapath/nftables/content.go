package nftables

import (
	"cmp"
	"maps"
	"reflect"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// tableContent is what varies in the nftables table with the wanted state: set elements, source ranges, and which rule files
// apply.
type tableContent struct {
	elements     []setElement            // sorted, without duplicates
	sourceRanges map[string]sourceRanges // the source ranges, by the name of their chain
	ruleFiles    []string                // the names of the rule files that apply, in the order of the layout
}

func contentOf(s model.NodeState) (tableContent, error) {
	elements, err := elementsOf(s)
	return tableContent{elements, sourceRangesOf(s), ruleFilesOf(s)}, err
}

// changedContents returns the table contents for two states, leaving out the VIPs that are the same in both. If any
// source ranges differ, it returns the ranges of all VIPs, because an unchanged VIP may share a chain with a changed
// one.
func changedContents(from, to model.NodeState) (old, wanted tableContent, err error) {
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
		before.VIPs = appendIfNonZero(before.VIPs, was)
		now.VIPs = appendIfNonZero(now.VIPs, is)
		if old.sourceRanges == nil &&
			!slices.Equal(cmp.Or(was, &none).SourceRanges, cmp.Or(is, &none).SourceRanges) {
			old.sourceRanges, wanted.sourceRanges = sourceRangesOf(from), sourceRangesOf(to)
		}
	}
	old.ruleFiles, wanted.ruleFiles = ruleFilesOf(from), ruleFilesOf(to)

	if !reflect.DeepEqual(from.Shared, to.Shared) {
		before.Shared, now.Shared = from.Shared, to.Shared
		// There is a tunnel for each pod and few of them change, so keep only the changed ones.
		before.PodTunnels, now.PodTunnels = nil, nil
		for was, is := range model.Changes(firstTunnelPerPod(from.PodTunnels), firstTunnelPerPod(to.PodTunnels),
			model.PodTunnel.Compare) {
			before.PodTunnels = appendIfNonZero(before.PodTunnels, was)
			now.PodTunnels = appendIfNonZero(now.PodTunnels, is)
		}
	}

	old.elements, err = elementsOf(before)
	if err == nil {
		wanted.elements, err = elementsOf(now)
	}
	return old, wanted, err
}

func appendIfNonZero[T comparable](list []T, item T) []T {
	var zero T
	if item == zero {
		return list
	}
	return append(list, item)
}

// Equal reports whether two states need the same table.
func Equal(a, b model.NodeState) bool {
	if a.Handovers.IsEmpty() != b.Handovers.IsEmpty() { // a move of many VIPs should not wait for the comparison of their elements
		return false
	}
	old, wanted, err := changedContents(a, b)
	return err == nil && wanted.diffFrom(old).size() == 0
}

// sourceRangesOf returns the source ranges of each chain.
func sourceRangesOf(s model.NodeState) map[string]sourceRanges {
	chains := map[string]sourceRanges{}
	name := cachedRangesChainName()
	for _, vip := range s.VIPs {
		for _, r := range vip.SourceRanges {
			chains[name(r.Networks)] = sourceRanges{r.Networks, vip.Addr.Is4()}
		}
	}
	return chains
}

// tableDiff contains the changes of a transaction. The fields are listed in the order in which they are applied. A
// chain must be added before the map elements that jump to it, and can be deleted only after those elements are gone.
type tableDiff struct {
	deleteTable    bool // delete the table
	recreateTable  bool // begin with a table that has only empty sets
	keptRuleFiles  []string
	addedRuleFiles []string
	addedRanges    map[string]sourceRanges
	// setsToFlush are the sets of subnets that change. They are flushed and refilled completely, because kernels differ in
	// how they treat a new subnet that overlaps one that the same transaction deletes.
	setsToFlush                    []string
	deletedElements, addedElements []setElement
	removedRanges                  map[string]sourceRanges
	removedRuleFiles               []string
}

// diffFrom returns the changes from an existing content to c.
func (c tableContent) diffFrom(have tableContent) (d tableDiff) {
	without := func(all, removed map[string]sourceRanges) map[string]sourceRanges {
		rest := maps.Clone(all)
		maps.DeleteFunc(rest, func(chain string, _ sourceRanges) bool {
			_, found := removed[chain]
			return found
		})
		return rest
	}

	d.addedRanges = without(c.sourceRanges, have.sourceRanges)
	d.removedRanges = without(have.sourceRanges, c.sourceRanges)
	d.addedRuleFiles = withoutNames(c.ruleFiles, have.ruleFiles)
	d.removedRuleFiles = withoutNames(have.ruleFiles, c.ruleFiles)
	d.keptRuleFiles = withoutNames(c.ruleFiles, d.addedRuleFiles)

	d.addedElements = slices.Grow(d.addedElements, max(0, len(c.elements)-len(have.elements)))
	for old, wanted := range model.Pairs(have.elements, c.elements, setElement.compare) {
		if len(old) == len(wanted) {
			continue
		}
		changed := old
		if len(changed) == 0 {
			changed = wanted
		}
		if changed[0].network.IsValid() {
			d.setsToFlush = append(d.setsToFlush, changed[0].setName)
		} else {
			d.deletedElements = append(d.deletedElements, old...)
			d.addedElements = append(d.addedElements, wanted...)
		}
	}

	d.setsToFlush = slices.Compact(d.setsToFlush)
	for _, set := range d.setsToFlush {
		for _, e := range c.elements {
			if e.setName == set {
				d.addedElements = append(d.addedElements, e)
			}
		}
	}
	if slices.Contains(d.removedRuleFiles, handoverPart) { // these elements would stay
		d.setsToFlush = append(d.setsToFlush, passed4, passed6, heldPorts)
	}
	return d
}

func withoutNames(all, removed []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return slices.Contains(removed, name) })
}

// size is the number of parts, chains, sets and elements that change.
func (d tableDiff) size() int {
	return len(d.addedRuleFiles) + len(d.addedRanges) + len(d.setsToFlush) + len(d.deletedElements) + len(d.addedElements) +
		len(d.removedRanges) + len(d.removedRuleFiles)
}
