package netif

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// boundSnapshot is a cached result of Kernel.Bound. changeCount is the number of changes that Kernel.Watch had seen at
// that time. If the number has grown since, the listing is out of date.
type boundSnapshot struct {
	changeCount    int64
	bindings       []model.Binding
	interfaceNames map[int]string
}

// StillBound reports whether the last call of Bound found all the given VIPs, and Watch has not seen a change since
// then. It is cheaper than Bound, because it does not list the addresses. It always returns false while Watch is not
// running.
func (k *Kernel) StillBound(vips []model.Binding) bool {
	last := k.boundCache.Load()
	if last == nil || !k.isWatching.Load() || last.changeCount != k.changeCount.Load() {
		return false
	}

	isMissing := func(vip model.Binding) bool {
		_, found := slices.BinarySearchFunc(last.bindings, vip, model.Binding.Compare)
		return !found
	}
	if slices.ContainsFunc(vips, isMissing) {
		return false
	}

	needsProxy := func(vip model.Binding) bool { return vip.Addr.Is6() || k.IsUnbound(vip.Addr) }
	if !slices.ContainsFunc(vips, needsProxy) {
		return true
	}

	// Proxy entries must be listed each time, because the kernel does not send notifications about them.
	if _, err := k.listProxies(last.interfaceNames); err != nil {
		return false
	}
	answered := *k.proxyEntries.Load()
	return !slices.ContainsFunc(vips, func(vip model.Binding) bool { return needsProxy(vip) && !answered[vip] })
}
