package model

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
)

// Failures is the error of an operation that failed for some addresses and succeeded for all others.
type Failures map[netip.Addr]error

// Err returns the failures as an error, or nil if there are none.
func (f Failures) Err() error {
	if len(f) == 0 {
		return nil
	}
	return f
}

func (f Failures) Error() string { return errors.Join(f.Unwrap()...).Error() }

// Unwrap returns the errors sorted by address. Consecutive errors with the same text are returned only once.
func (f Failures) Unwrap() (all []error) {
	for _, addr := range slices.SortedFunc(maps.Keys(f), netip.Addr.Compare) {
		all = append(all, f[addr])
	}
	return slices.CompactFunc(all, func(a, b error) bool { return a.Error() == b.Error() })
}

// FailureOf returns the error for one address. If err wraps a Failures, that is the address's entry, which may be nil.
// Otherwise it is err itself.
func FailureOf(err error, addr netip.Addr) error {
	if failures, some := errors.AsType[Failures](err); some {
		return failures[addr]
	}
	return err
}
