package model

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
)

// Failures is the error of an operation that failed for some addresses, and worked for all others.
type Failures map[netip.Addr]error

// Err returns the failures as an error, or nil if there are none.
func (f Failures) Err() error {
	if len(f) == 0 {
		return nil
	}
	return f
}

func (f Failures) Error() string { return errors.Join(f.Unwrap()...).Error() }

// Unwrap returns the errors in the order of their addresses. Consecutive errors with one text count once.
func (f Failures) Unwrap() (all []error) {
	for _, addr := range slices.SortedFunc(maps.Keys(f), netip.Addr.Compare) {
		all = append(all, f[addr])
	}
	return slices.CompactFunc(all, func(a, b error) bool { return a.Error() == b.Error() })
}

// FailureOf returns the part of an error that concerns an address: its entry if the error has
// Failures, and otherwise the whole error.
func FailureOf(err error, addr netip.Addr) error {
	if failures, some := errors.AsType[Failures](err); some {
		return failures[addr]
	}
	return err
}
