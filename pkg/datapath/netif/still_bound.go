package netif

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// listing is a result of Bound, with the number of changes that Watch had seen before.
type listing struct {
	changes int64
	bound   []model.Binding
	names   map[int]string
}

// StillBound reports whether the last call of Bound has found some VIPs, and nothing has changed since then. It reads no
// addresses, and is always false while Watch does not run.
func (k *Kernel) StillBound(vips []model.Binding) bool {
	last := k.listed.Load()
	if last == nil || !k.watches.Load() || last.changes != k.changes.Load() {
		return false
	}
	isMissing := func(vip model.Binding) bool {
		_, found := slices.BinarySearchFunc(last.bound, vip, model.Binding.Compare)
		return !found
	}
	if slices.ContainsFunc(vips, isMissing) {
		return false
	}
	if !slices.ContainsFunc(vips, func(vip model.Binding) bool { return vip.Addr.Is6() }) {
		return true
	}
	if _, err := k.listProxyNDP(last.names); err != nil { // the kernel sends no events about these entries
		return false
	}
	answered := *k.answered.Load()
	return !slices.ContainsFunc(vips, func(vip model.Binding) bool { return vip.Addr.Is6() && !answered[vip] })
}
