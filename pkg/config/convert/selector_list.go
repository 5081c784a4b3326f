package convert

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// selectorList is a list of label selectors, of which an object must match at least one. As in a VIPPool, an empty list
// selects everything.
type selectorList []requirements

func selectorListOf(selectors []metav1.LabelSelector) (out selectorList) {
	for _, s := range selectors {
		out = append(out, requirementsOf(s))
	}
	return out
}

// orEverything returns the selectors. For an empty list it returns one selector that matches everything.
func (c selectorList) orEverything() []requirements {
	if len(c) == 0 {
		return []requirements{nil}
	}
	return c
}

// covers reports whether c selects everything that other selects.
func (c selectorList) covers(other selectorList) bool {
	return !slices.ContainsFunc(other.orEverything(), func(r requirements) bool {
		return !slices.ContainsFunc(c.orEverything(), r.implies)
	})
}

func (c selectorList) same(other selectorList) bool { return c.covers(other) && other.covers(c) }

// varies reports whether the list contains at least two different selectors.
func (c selectorList) varies() bool {
	return slices.ContainsFunc(c, func(r requirements) bool { return !c[:1].same(selectorList{r}) })
}

// intersect returns the selectors for the objects that both lists select. If there is no such object, ok is false. It
// stops adding selectors once there are more than maxSelectors, because such a pool is rejected anyway.
func (c selectorList) intersect(other selectorList) (both selectorList, ok bool) {
	if other.covers(c) {
		return c, true
	}
	for _, mine := range c.orEverything() {
		for _, theirs := range other.orEverything() {
			if r, ok := mine.intersect(theirs); ok && len(both) <= maxSelectors {
				both = append(both, r)
			}
		}
	}
	return both, len(both) > 0
}

// withoutExceptions returns the list without its NotIn and DoesNotExist requirements.
func (c selectorList) withoutExceptions() (out selectorList) {
	for _, selector := range c {
		out = append(out, slices.DeleteFunc(slices.Clone(selector), func(r metav1.LabelSelectorRequirement) bool {
			return r.Operator == metav1.LabelSelectorOpNotIn || r.Operator == metav1.LabelSelectorOpDoesNotExist
		}))
	}
	return out
}

// merged returns an equivalent list with as few selectors as mergeOne finds.
func (c selectorList) merged() selectorList {
	for merged := true; merged; {
		c, merged = mergeOne(c)
	}
	return c
}

// selectors converts the list to LabelSelectors for a VIPPool. It returns nil if any selector matches everything.
func (c selectorList) selectors() (out []metav1.LabelSelector) {
	for _, r := range c {
		if len(r) == 0 {
			return nil
		}
		out = append(out, *r.selector())
	}
	return out
}
