package tests

import (
	"math/bits"
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/compat"
)

// choiceSet has the choices of one Service.
type choiceSet []*settingChoice

func (c choiceSet) String() string {
	return strings.Join(model.Map(c, func(one *settingChoice) string { return one.name }), " + ")
}

func (c choiceSet) settings() compat.Settings {
	all := compat.UDP
	for _, one := range c {
		all |= one.settings
	}
	return all
}

func (c choiceSet) has(settings compat.Settings) bool { return c.settings()&settings == settings }

func (c choiceSet) with(more choiceSet) choiceSet {
	all := slices.Clone(c)
	for _, one := range more {
		if !slices.Contains(all, one) {
			all = append(all, one)
		}
	}
	return all
}

func (c choiceSet) maskingCount() (count int) {
	for _, one := range c {
		if one.masksFaults {
			count++
		}
	}
	return count
}

func isRefused(settings compat.Settings) bool {
	return len(compat.Port{}.With(settings, true).Rules(compat.Refused)) > 0
}

func (c choiceSet) isPossible() bool {
	for i, one := range c {
		hasSameField := func(other *settingChoice) bool { return one.field != "" && one.field == other.field }
		if c.settings()&one.incompatible != 0 || slices.ContainsFunc(c[:i], hasSameField) {
			return false
		}
	}
	return !isRefused(c.settings())
}

// canCover reports whether a setup can have a pair, and hides no more than it must.
func (c choiceSet) canCover(pair choiceSet) bool {
	all := c.with(pair)
	return all.isPossible() && all.maskingCount() <= max(1, pair.maskingCount()) && all.maskingCount() == c.maskingCount()
}

// baseChoiceSets returns each forwarding with each kind of backends.
func baseChoiceSets() (ways []choiceSet) {
	for _, forwarding := range forwardingChoices {
		for _, backends := range backendChoices {
			if way := (choiceSet{forwarding, backends}); way.isPossible() {
				ways = append(ways, way)
			}
		}
	}
	return ways
}

// coverPairs returns the plain ways, and further setups with each possible pair of choices. A Service for each
// pair would take too long, so pairs share Services.
func coverPairs() []choiceSet {
	ways := baseChoiceSets()
	var further []choiceSet
	for i, one := range furtherChoices {
		for _, other := range slices.Concat(forwardingChoices, backendChoices, furtherChoices[:i]) {
			further = addPair(further, ways, choiceSet{other, one})
		}
	}
	return append(ways, further...)
}

// addPair puts a pair into one of some setups, or else into a new one. The ways take turns.
func addPair(all, ways []choiceSet, pair choiceSet) []choiceSet {
	shows := func(c choiceSet) bool { return c.canCover(pair) && len(c.with(pair)) == len(c) }
	if slices.ContainsFunc(all, shows) {
		return all
	}
	if i := slices.IndexFunc(all, func(c choiceSet) bool { return c.canCover(pair) }); i >= 0 {
		all[i] = all[i].with(pair)
		return all
	}
	for i := range ways {
		if c := ways[(len(all)+i)%len(ways)].with(pair); c.isPossible() {
			return append(all, c)
		}
	}
	return all
}

// haveSameField reports whether two settings are values of one field.
func haveSameField(a, b compat.Settings) bool {
	fields := map[string]compat.Settings{}
	for _, one := range slices.Concat(forwardingChoices, backendChoices, furtherChoices) {
		fields[one.field] |= one.settings
		if one.field != "" && fields[one.field]&(a|b) == a|b {
			return true
		}
	}
	return false
}

func TestEachPairOfSettingsIsPlayed(t *testing.T) {
	played := coverPairs()
	for a := compat.Settings(1); a < compat.All; a <<= 1 {
		for b := compat.Settings(1); b < a; b <<= 1 {
			pair := a | b
			if pair&needOtherLab != 0 || slices.Contains(untestedPairs, pair) || haveSameField(a, b) {
				continue
			}
			if pair&compat.NodePorts != 0 {
				pair |= compat.NodeBackends
			}
			if !isRefused(pair) && !slices.ContainsFunc(played, func(c choiceSet) bool { return c.has(pair) }) {
				t.Errorf("no Service has the settings number %d and %d of package compat: add a choice in pairs_settings_test.go",
					bits.Len(uint(a)), bits.Len(uint(b)))
			}
		}
	}
}
