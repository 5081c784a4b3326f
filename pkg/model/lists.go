package model

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"
)

// Pairs walks two sorted, duplicate-free lists in step. It yields each item of a together with the equal item of b,
// each as a slice with one element. If an item is in only one list, the other slice is empty.
func Pairs[T any](a, b []T, compare func(a, b T) int) iter.Seq2[[]T, []T] {
	return func(yield func([]T, []T) bool) {
		for a, b := a, b; len(a)+len(b) > 0; {
			order := len(b) - len(a) // once one list is exhausted, this selects the other
			if len(a) > 0 && len(b) > 0 {
				order = compare(a[0], b[0])
			}

			fromA, fromB := a[:0], b[:0]
			if order <= 0 {
				fromA, a = a[:1], a[1:]
			}
			if order >= 0 {
				fromB, b = b[:1], b[1:]
			}
			if !yield(fromA, fromB) {
				return
			}
		}
	}
}

// Changes returns the items that differ between two sorted lists. The first item of a pair is zero if
// the item is new, and the second is zero if the item is gone.
func Changes[T comparable](before, now []T, compare func(a, b T) int) iter.Seq2[T, T] {
	return func(yield func(T, T) bool) {
		for old, current := range Pairs(before, now, compare) {
			if !slices.Equal(old, current) && !yield(firstOrZero(old), firstOrZero(current)) {
				return
			}
		}
	}
}

func firstOrZero[T any](list []T) (first T) {
	if len(list) > 0 {
		first = list[0]
	}
	return first
}

// Sorted returns the list in sorted order without modifying it. A list that is already sorted is not copied.
func Sorted[T any](list []T, compare func(a, b T) int) []T {
	if slices.IsSortedFunc(list, compare) {
		return list
	}
	return slices.SortedFunc(slices.Values(list), compare)
}

// SortedUnique sorts a list in place, and keeps only the first of several equal items.
func SortedUnique[T any](list []T, compare func(a, b T) int) []T {
	slices.SortStableFunc(list, compare)
	return slices.CompactFunc(list, func(a, b T) bool { return compare(a, b) == 0 })
}

// Has reports whether a sorted list contains addr.
func Has(list []netip.Addr, addr netip.Addr) bool {
	_, found := slices.BinarySearchFunc(list, addr, netip.Addr.Compare)
	return found
}

// Binds reports whether a sorted list of bindings contains one for addr.
func Binds(list []Binding, addr netip.Addr) bool {
	_, found := slices.BinarySearchFunc(list, addr,
		func(b Binding, addr netip.Addr) int { return b.Addr.Compare(addr) })
	return found
}

// SetOf returns the items of a list as a set.
func SetOf[T comparable](items []T) map[T]bool {
	set := make(map[T]bool, len(items))
	for _, item := range items {
		set[item] = true
	}
	return set
}

// Same reports in constant time whether a and b are the same slice in memory. It returns false for equal copies.
func Same[T any](a, b []T) bool { return len(a) == len(b) && (len(a) == 0 || &a[0] == &b[0]) }

// GroupBy splits a list into groups of items with the same key. The groups are ordered by their first item.
func GroupBy[T any](all []T, key func(T) string) (groups [][]T) {
	index := map[string]int{}
	for _, item := range all {
		name := key(item)
		if _, known := index[name]; !known {
			index[name] = len(groups)
			groups = append(groups, nil)
		}
		groups[index[name]] = append(groups[index[name]], item)
	}
	return groups
}

// Map returns the result of a function for each item of a list.
func Map[T, R any](all []T, of func(T) R) (results []R) {
	for _, item := range all {
		results = append(results, of(item))
	}
	return results
}

// Distinct returns the items of all lists, sorted and without duplicates.
func Distinct[T cmp.Ordered](lists ...[]T) []T {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// IndexBy groups the items of a list into a map by their key.
func IndexBy[T any, K comparable](all []T, key func(T) K) map[K][]T {
	index := map[K][]T{}
	for _, item := range all {
		index[key(item)] = append(index[key(item)], item)
	}
	return index
}

// Memoize wraps ask so that it is called only once for each key.
func Memoize[K comparable, V any](ask func(K) V) func(K) V {
	answers := map[K]V{}
	return func(key K) V {
		if _, known := answers[key]; !known {
			answers[key] = ask(key)
		}
		return answers[key]
	}
}

// CompareBool orders false before true.
func CompareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
