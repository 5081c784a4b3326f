package convert

import (
	"cmp"
	"reflect"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// requirements are the requirements of a label selector. An object must meet all requirements. The
// list is sorted and without duplicates, so that equal selectors compare equal.
type requirements []metav1.LabelSelectorRequirement

func labelsOf(n *node) map[string]string {
	out := map[string]string{}
	for _, label := range n.fields() {
		out[label.name] = label.text()
	}
	return out
}

// selectorOf reads a label selector. Unknown fields are not marked as used, so that allLimitsConverted reports them.
func selectorOf(n *node) metav1.LabelSelector {
	out := metav1.LabelSelector{MatchLabels: labelsOf(n.get("matchLabels"))}
	for _, r := range n.get("matchExpressions").items() {
		out.MatchExpressions = append(out.MatchExpressions, metav1.LabelSelectorRequirement{
			Key: r.get("key").text(), Operator: metav1.LabelSelectorOperator(r.get("operator").text()),
			Values: r.get("values").texts(),
		})
	}
	return out
}

func selectorsOf(list *node) (out []metav1.LabelSelector) {
	for _, item := range list.items() {
		out = append(out, selectorOf(item))
	}
	return out
}

// validSelectors reads label selectors. An invalid selector is omitted from the result, and makes the conversion fail.
func validSelectors(nodes ...*node) (out []metav1.LabelSelector) {
	for _, n := range nodes {
		selector := selectorOf(n)
		if _, err := metav1.LabelSelectorAsSelector(&selector); err != nil {
			n.fail(err)
		} else {
			out = append(out, selector)
		}
	}
	return out
}

// matches reports whether a valid selector selects these labels.
func matches(selector metav1.LabelSelector, set map[string]string) bool {
	parsed, err := metav1.LabelSelectorAsSelector(&selector)
	return err == nil && parsed.Matches(labels.Set(set))
}

func requirementsOf(selector metav1.LabelSelector) requirements {
	var out requirements
	for key, value := range selector.MatchLabels {
		out = append(out, metav1.LabelSelectorRequirement{
			Key: key, Operator: metav1.LabelSelectorOpIn, Values: []string{value},
		})
	}
	for _, r := range selector.MatchExpressions {
		r.Values = sortedSet(r.Values)
		out = append(out, r)
	}
	slices.SortFunc(out, func(a, b metav1.LabelSelectorRequirement) int {
		return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.Operator, b.Operator),
			slices.Compare(a.Values, b.Values))
	})
	return slices.CompactFunc(out, equalRequirement)
}

func sortedSet(values []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(values)))
}

func equalRequirement(a, b metav1.LabelSelectorRequirement) bool { return reflect.DeepEqual(a, b) }

// without returns the requirements of t that are not in others.
func (t requirements) without(others requirements) requirements {
	return slices.DeleteFunc(slices.Clone(t), func(r metav1.LabelSelectorRequirement) bool {
		return slices.ContainsFunc(others, func(o metav1.LabelSelectorRequirement) bool {
			return equalRequirement(r, o)
		})
	})
}

// implies reports whether every object that matches the selector t also matches the selector others. It recognizes only
// the simple case, in which each requirement in others follows from a single requirement in t.
func (t requirements) implies(others requirements) bool {
	return !slices.ContainsFunc(others, func(other metav1.LabelSelectorRequirement) bool {
		return !slices.ContainsFunc(t, func(r metav1.LabelSelectorRequirement) bool { return follows(other, r) })
	})
}

// follows reports whether every object that meets from also meets r.
func follows(r, from metav1.LabelSelectorRequirement) bool {
	if r.Key != from.Key {
		return false
	}
	switch in := from.Operator == metav1.LabelSelectorOpIn; {
	case in && r.Operator == metav1.LabelSelectorOpIn:
		return subset(from.Values, r.Values)
	case in && r.Operator == metav1.LabelSelectorOpNotIn:
		return !slices.ContainsFunc(from.Values, func(v string) bool { return slices.Contains(r.Values, v) })
	case in:
		return r.Operator == metav1.LabelSelectorOpExists
	}
	return equalRequirement(r, from)
}

func subset(values, of []string) bool {
	return !slices.ContainsFunc(values, func(v string) bool { return !slices.Contains(of, v) })
}

// opposites maps each selector operator to its negation.
var opposites = map[metav1.LabelSelectorOperator]metav1.LabelSelectorOperator{
	metav1.LabelSelectorOpIn: metav1.LabelSelectorOpNotIn, metav1.LabelSelectorOpNotIn: metav1.LabelSelectorOpIn,
	metav1.LabelSelectorOpExists:       metav1.LabelSelectorOpDoesNotExist,
	metav1.LabelSelectorOpDoesNotExist: metav1.LabelSelectorOpExists,
}

// intersect returns the requirements that select the objects that match both t and other. ok is false if they
// contradict each other.
func (t requirements) intersect(other requirements) (both requirements, ok bool) {
	both = slices.Clone(t)
	for _, r := range other {
		if !t.implies(requirements{r}) {
			both = append(both, r)
		}
	}
	for _, r := range both {
		r.Operator = opposites[r.Operator]
		if r.Operator != "" && both.implies(requirements{r}) {
			return nil, false
		}
	}
	return requirementsOf(metav1.LabelSelector{MatchExpressions: both}), true
}

// union returns one selector that matches the objects of both selectors, t and other. That works only if the two are
// equal except for the values of one In requirement. Otherwise union returns false.
func (t requirements) union(other requirements) (requirements, bool) {
	mine, theirs := t.without(other), other.without(t)
	if len(mine) != 1 || len(theirs) != 1 {
		return nil, false
	}
	bothListValues := mine[0].Operator == metav1.LabelSelectorOpIn && theirs[0].Operator == metav1.LabelSelectorOpIn
	if mine[0].Key != theirs[0].Key || !bothListValues {
		return nil, false
	}
	union := mine[0]
	union.Values = slices.Concat(mine[0].Values, theirs[0].Values)
	return requirementsOf(metav1.LabelSelector{MatchExpressions: append(t.without(mine), union)}),
		true
}

// selector converts the requirements to a LabelSelector, with matchLabels for an In requirement with a single value.
func (t requirements) selector() *metav1.LabelSelector {
	if len(t) == 0 {
		return nil
	}
	out := &metav1.LabelSelector{}
	for _, r := range t {
		if _, twice := out.MatchLabels[r.Key]; r.Operator == metav1.LabelSelectorOpIn &&
			len(r.Values) == 1 && !twice {
			metav1.AddLabelToSelector(out, r.Key, r.Values[0])
			continue
		}
		out.MatchExpressions = append(out.MatchExpressions, r)
	}
	return out
}

// anyOf returns one selector that matches an object if any of the given selectors does. A nil result matches
// everything. If no single selector can express that, anyOf returns only the first alternative, and exact is false.
func anyOf(selectors []metav1.LabelSelector) (selector *metav1.LabelSelector, exact bool) {
	all := selectorListOf(selectors).merged()
	if len(all) == 0 {
		return nil, true
	}
	return all[0].selector(), len(all) == 1
}

// mergeOne merges the first two selectors that can be combined.
func mergeOne(all []requirements) ([]requirements, bool) {
	for i := range all {
		for j := i + 1; j < len(all); j++ {
			union, ok := all[i].union(all[j])
			switch {
			case all[j].implies(all[i]):
				union, ok = all[i], true
			case all[i].implies(all[j]):
				union, ok = all[j], true
			}
			if ok {
				all = slices.Delete(slices.Clone(all), j, j+1)
				all[i] = union
				return all, true
			}
		}
	}
	return all, false
}
