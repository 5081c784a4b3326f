package speaker

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// maxCachedBackendRoutes limits the cache, which would otherwise keep the routes of removed backends forever.
const maxCachedBackendRoutes = 8192

// backendRouteCache caches the interface through which this node reaches each backend behind a router, so that a
// takeover does not wait for route lookups.
type backendRouteCache struct {
	lookUpOutgoingInterface func(netip.Addr) string

	mu                 sync.Mutex
	interfaceByBackend map[netip.Addr]string
	// generation increases whenever the cached routes change, so that plans that used the old routes are computed
	// again.
	generation int
}

func (b *backendRouteCache) interfaceTo(backend netip.Addr) (interfaceName string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	link, isKnown := b.interfaceByBackend[backend]
	if !isKnown {
		if b.interfaceByBackend == nil {
			b.interfaceByBackend = map[netip.Addr]string{}
		}
		link = b.lookUpOutgoingInterface(backend)
		b.interfaceByBackend[backend] = link
	}
	return link
}

func (b *backendRouteCache) currentGeneration() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.generation
}

// invalidate makes the next plan look up all routes again.
func (b *backendRouteCache) invalidate() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.interfaceByBackend = nil
	b.generation++
}

// invalidateIfInterfacesChanged clears the cache if an interface with a subnet has changed. It ignores interfaces
// without a subnet, because those of pods come and go all the time. In the rare case that a route uses such an
// interface, the periodic call of `refresh` notices the change.
func (b *backendRouteCache) invalidateIfInterfacesChanged(before, after []model.Interface) {
	withSubnets := func(links []model.Interface) []model.Interface {
		return slices.DeleteFunc(slices.Clone(links), func(link model.Interface) bool { return len(link.Prefixes) == 0 })
	}
	if !reflect.DeepEqual(withSubnets(before), withSubnets(after)) {
		b.invalidate()
	}
}

// refresh looks up all cached routes again, because no event reports a change of a route. Call it outside the reconcile
// loop, so that the loop does not have to wait for the lookups.
func (b *backendRouteCache) refresh() {
	b.mu.Lock()
	known, generation := maps.Clone(b.interfaceByBackend), b.generation
	b.mu.Unlock()
	if len(known) > maxCachedBackendRoutes {
		b.invalidate()
		return
	}
	changed := map[netip.Addr]string{}
	for backend, link := range known {
		if now := b.lookUpOutgoingInterface(backend); now != link {
			changed[backend] = now
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	// Discard the results if the cache was invalidated during the lookups.
	if len(changed) > 0 && b.generation == generation {
		maps.Copy(b.interfaceByBackend, changed)
		b.generation++
	}
}
