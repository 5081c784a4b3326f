package netif

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// listing is a cached result of Kernel.Bound. Its field changes is the number of changes that Kernel.Watch had seen at
// that time. If the number has grown since, the listing is out of date.
type listing struct {
	changes int64
	bound   []model.Binding
	names   map[int]string
}

// StillBound reports whether the last call of Bound found all the given VIPs, and Watch has not seen a change since
// then. It is cheaper than Bound, because it does not list the addresses. It always returns false while Watch is not
// running.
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
	// Proxy NDP entries must be listed each time, because the kernel does not send notifications about them.
	if _, err := k.listProxyNDP(last.names); err != nil {
		return false
	}
	answered := *k.answered.Load()
	return !slices.ContainsFunc(vips, func(vip model.Binding) bool { return vip.Addr.Is6() && !answered[vip] })
}
