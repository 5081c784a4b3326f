package convert

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// choice is a list of selectors, of which an object must match one. As in the resources, an empty list
// chooses everything.
type choice []requirements

func choiceOf(selectors []metav1.LabelSelector) (out choice) {
	for _, s := range selectors {
		out = append(out, requirementsOf(s))
	}
	return out
}

// each returns the selectors, of which there is at least one.
func (c choice) each() []requirements {
	if len(c) == 0 {
		return []requirements{nil}
	}
	return c
}

// covers reports whether c chooses everything that other chooses.
func (c choice) covers(other choice) bool {
	return !slices.ContainsFunc(other.each(), func(r requirements) bool {
		return !slices.ContainsFunc(c.each(), r.implies)
	})
}

func (c choice) same(other choice) bool { return c.covers(other) && other.covers(c) }

// varies reports whether the selectors differ.
func (c choice) varies() bool {
	return slices.ContainsFunc(c, func(r requirements) bool { return !c[:1].same(choice{r}) })
}

// and returns what both choose. If that is nothing, ok is false. The result ends when it is too long for
// a pool.
func (c choice) and(other choice) (both choice, ok bool) {
	if other.covers(c) {
		return c, true
	}
	for _, mine := range c.each() {
		for _, theirs := range other.each() {
			if r, ok := mine.and(theirs); ok && len(both) <= maxSelectors {
				both = append(both, r)
			}
		}
	}
	return both, len(both) > 0
}

// withoutExceptions returns the choice without the requirements that exclude some objects.
func (c choice) withoutExceptions() (out choice) {
	for _, selector := range c {
		out = append(out, slices.DeleteFunc(slices.Clone(selector), func(r metav1.LabelSelectorRequirement) bool {
			return r.Operator == metav1.LabelSelectorOpNotIn || r.Operator == metav1.LabelSelectorOpDoesNotExist
		}))
	}
	return out
}

// merged returns the same choice with as few selectors as mergeOne finds.
func (c choice) merged() choice {
	for merged := true; merged; {
		c, merged = mergeOne(c)
	}
	return c
}

// selectors returns the choice as a field of a resource.
func (c choice) selectors() (out []metav1.LabelSelector) {
	for _, r := range c {
		if len(r) == 0 {
			return nil
		}
		out = append(out, *r.selector())
	}
	return out
}
