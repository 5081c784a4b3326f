package speaker

import (
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"

	"github.com/fairlead/fairlead/pkg/model"
)

// maxCachedBackendRoutes bounds the memory for backends that are long gone.
const maxCachedBackendRoutes = 8192

// backendRouteCache remembers by which interface this node reaches each backend behind a router. So a takeover waits for no lookup
// of a route.
type backendRouteCache struct {
	lookUpInterface func(netip.Addr) string

	mu                 sync.Mutex
	interfaceByBackend map[netip.Addr]string
	generation         int // see plan.Snapshot.RouteGeneration
}

func (b *backendRouteCache) interfaceTo(backend netip.Addr) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	link, isKnown := b.interfaceByBackend[backend]
	if !isKnown {
		if b.interfaceByBackend == nil {
			b.interfaceByBackend = map[netip.Addr]string{}
		}
		link = b.lookUpInterface(backend)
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

// invalidateIfInterfacesChanged forgets the routes after a change of the interfaces that have a subnet. The interfaces of pods have none, and come
// and go all the time. refresh finds the rare route that uses an interface without a subnet.
func (b *backendRouteCache) invalidateIfInterfacesChanged(before, now []model.Interface) {
	withSubnets := func(links []model.Interface) []model.Interface {
		return slices.DeleteFunc(slices.Clone(links), func(link model.Interface) bool { return len(link.Prefixes) == 0 })
	}
	if !reflect.DeepEqual(withSubnets(before), withSubnets(now)) {
		b.invalidate()
	}
}

// refresh finds changed routes, of which no event tells. Call it outside the main loop, which then has nothing to look up.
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
		if now := b.lookUpInterface(backend); now != link {
			changed[backend] = now
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(changed) > 0 && b.generation == generation { // otherwise the main loop has newer routes
		maps.Copy(b.interfaceByBackend, changed)
		b.generation++
	}
}
