package kube

import (
	"cmp"
	"maps"
	"slices"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

// sortedList keeps objects sorted by name. Listing costs time only for objects that changed since
// the last call. An unchanged list is returned as the same slice, so callers can detect changes
// cheaply. The zero value is an empty list.
type sortedList[T metav1.Object] struct {
	mu      sync.Mutex
	all     []T          // never modified in place
	changes map[string]T // new objects by name; the zero value marks a deleted object
}

// put adds or replaces the object with a name. The zero value deletes it.
func (s *sortedList[T]) put(name string, object T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changes == nil {
		s.changes = map[string]T{}
	}
	s.changes[name] = object
}

// list returns all objects. Callers must not modify the slice.
func (s *sortedList[T]) list() []T {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.changes) > 0 {
		s.all = applyChanges(s.all, s.changes)
		s.changes = nil
	}
	return s.all
}

// get returns the object with a name, or the zero value.
func (s *sortedList[T]) get(name string) (object T) {
	all := s.list()
	if i, found := slices.BinarySearchFunc(all, name, compareName[T]); found {
		object = all[i]
	}
	return object
}

// groupedLists keeps a sorted list of objects for each owner. The zero value is empty.
type groupedLists[T metav1.Object] struct {
	mu     sync.RWMutex
	groups map[types.NamespacedName][]T
}

// put adds or replaces the object with a name in a group. The zero value deletes it.
func (g *groupedLists[T]) put(group types.NamespacedName, name string, object T) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.groups == nil {
		g.groups = map[types.NamespacedName][]T{}
	}
	g.groups[group] = applyChanges(g.groups[group],
		map[string]T{name: object})
	if len(g.groups[group]) == 0 {
		delete(g.groups, group)
	}
}

// list returns the objects of a group. Callers must not modify the slice.
func (g *groupedLists[T]) list(group types.NamespacedName) []T {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.groups[group]
}

func compareName[T metav1.Object](object T, name string) int {
	return cmp.Compare(object.GetName(), name)
}

// applyChanges returns a copy of a list sorted by name with changes applied. The zero value
// deletes an object.
func applyChanges[T metav1.Object](all []T, changes map[string]T) []T {
	var zero T
	merged := make([]T, 0, len(all)+len(changes))
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		i, found := slices.BinarySearchFunc(all, name, compareName[T])
		merged = append(merged, all[:i]...)
		all = all[i:]
		if found {
			all = all[1:]
		}
		if changed := changes[name]; any(changed) != any(zero) {
			merged = append(merged, changed)
		}
	}
	return append(merged, all...)
}
