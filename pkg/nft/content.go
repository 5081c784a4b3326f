package nft

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"sigs.k8s.io/knftables"

	"github.com/fairlead/fairlead/pkg/model"
)

// Frontends with the same source ranges share one list. The list is a chain with one rule, and the
// rule accepts clients in the networks. A map sends the packets of a frontend to its chain.
//
// The name of the chain is a hash of the networks. The rule contains the networks in an anonymous
// set, and nftables cannot change an anonymous set. Therefore the name of the chain and the
// comment of the rule identify the list, and a changed list becomes a new chain. For a moment a
// packet may reach the new chain before the rule is active. The packet is then dropped.

// rangesPrefix is the prefix of the names of chains with source ranges.
const rangesPrefix = "ranges-"

// rangesName returns the name of the chain for a list of networks. Users choose the networks, so
// the name needs a collision-resistant hash.
func rangesName(networks model.Networks) string {
	hash := sha256.Sum256([]byte(networks))
	return fmt.Sprintf("%s%x", rangesPrefix, hash[:16])
}

// rangesNames returns a version of rangesName that caches its last result. The frontends of a
// Service have the same networks.
func rangesNames() func(model.Networks) string {
	var last model.Networks
	var name string
	return func(networks model.Networks) string {
		if name == "" || networks != last {
			last, name = networks, rangesName(networks)
		}
		return name
	}
}

// clients is a list of source ranges of one address family.
type clients struct {
	networks model.Networks
	ipv4     bool
}

// rule returns the rule of a chain of source ranges. kernel.addRanges builds the same rule.
func (c clients) rule(chain string) rule {
	saddr := "ip6 saddr"
	if c.ipv4 {
		saddr = "ip saddr"
	}
	return rule{chain, fmt.Sprintf("%s { %s } accept", saddr, c.networks), "source ranges"}
}

// content is the part of the table that depends on the state.
type content struct {
	elements []element          // sorted, without duplicates
	ranges   map[string]clients // by the chain of the source ranges
}

func contentOf(s model.NodeState) (content, error) {
	elements, err := elementsOf(s)
	return content{elements, rangesOf(s)}, err
}

// changing returns the contents of the table for two states, without the unchanged VIPs. If source
// ranges differ, their lists are complete, because many VIPs may share a list.
func changing(from, to model.NodeState) (old, wanted content, err error) {
	var before, now model.NodeState
	var none model.VIP
	for was, is := range to.VIPs.Since(from.VIPs) {
		before.VIPs, now.VIPs = appendIfSet(before.VIPs, was), appendIfSet(now.VIPs, is)
		if old.ranges == nil &&
			!slices.Equal(cmp.Or(was, &none).SourceRanges, cmp.Or(is, &none).SourceRanges) {
			old.ranges, wanted.ranges = rangesOf(from), rangesOf(to)
		}
	}
	if !reflect.DeepEqual(from.Shared, to.Shared) {
		before.Shared, now.Shared = from.Shared, to.Shared
		before.Carriers, now.Carriers = nil, nil // one for each pod, and few change
		for was, is := range model.Changes(from.Carriers, to.Carriers, model.Carrier.Compare) {
			before.Carriers, now.Carriers = appendIfSet(before.Carriers, was), appendIfSet(now.Carriers, is)
		}
	}
	if old.elements, err = elementsOf(before); err == nil {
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
	old, wanted, err := changing(a, b)
	return err == nil && wanted.minus(old).size() == 0
}

// rangesOf returns the source ranges of each chain.
func rangesOf(s model.NodeState) map[string]clients {
	chains := map[string]clients{}
	name := rangesNames()
	for _, vip := range s.VIPs {
		for _, r := range vip.SourceRanges {
			chains[name(r.Networks)] = clients{r.Networks, vip.Addr.Is4()}
		}
	}
	return chains
}

// splitRules separates the rules of source ranges from the other rules. ok is false if a chain of
// source ranges has a foreign rule.
func splitRules(
	all []*knftables.Rule,
) (ranges map[string]clients, others []*knftables.Rule, ok bool) {
	ranges, ok = map[string]clients{}, true
	for _, r := range all {
		if !strings.HasPrefix(r.Chain, rangesPrefix) {
			others = append(others, r)
			continue
		}
		_, duplicate := ranges[r.Chain]
		ok = ok && !duplicate && commentOf(r) == clients{}.rule(r.Chain).comment()
		ranges[r.Chain] = clients{}
	}
	return ranges, others, ok
}

// difference contains the changes of a transaction. The order of the fields matters. nftables
// needs a chain before the elements that jump to the chain, and deletes a chain only after the
// elements. A new network must not overlap an existing network.
type difference struct {
	newRanges     map[string]clients
	deletes, adds []element
	oldRanges     map[string]clients
}

// minus returns the changes from an existing content to c.
func (c content) minus(have content) (d difference) {
	without := func(all, some map[string]clients) map[string]clients {
		rest := maps.Clone(all)
		maps.DeleteFunc(rest, func(chain string, _ clients) bool {
			_, found := some[chain]
			return found
		})
		return rest
	}
	d.newRanges, d.oldRanges = without(c.ranges, have.ranges), without(have.ranges, c.ranges)
	for old, wanted := range model.Pairs(have.elements, c.elements, element.compare) {
		if len(old)+len(wanted) == 1 {
			d.deletes, d.adds = append(d.deletes, old...), append(d.adds, wanted...)
		}
	}
	return d
}

// size is the number of chains, elements and networks that change.
func (d difference) size() int {
	size := len(d.newRanges) + len(d.deletes) + len(d.adds) + len(d.oldRanges)
	for _, c := range d.newRanges {
		size += strings.Count(string(c.networks), ",")
	}
	return size
}

// addTo adds the difference to a transaction of the program nft.
func (d difference) addTo(tx *knftables.Transaction) {
	for _, chain := range slices.Sorted(maps.Keys(d.newRanges)) {
		tx.Add(&knftables.Chain{Name: chain})
		tx.Add(d.newRanges[chain].rule(chain).nft())
	}
	for _, e := range d.deletes {
		tx.Delete(e.nft())
	}
	for _, e := range d.adds {
		tx.Add(e.nft())
	}
	for _, chain := range slices.Sorted(maps.Keys(d.oldRanges)) {
		tx.Delete(&knftables.Chain{Name: chain})
	}
}
