package speaker

import (
	"maps"
	"net/netip"
	"sync"
)

// mostBackendLinks bounds the memory for backends that are long gone.
const mostBackendLinks = 8192

// backendLinks remembers by which interface this node reaches each backend behind a router. So a takeover waits for no lookup
// of a route.
type backendLinks struct {
	lookUp func(netip.Addr) string

	mu    sync.Mutex
	known map[netip.Addr]string
	round int // see plan.Snapshot.RouteRound
}

func (b *backendLinks) linkTo(backend netip.Addr) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	link, isKnown := b.known[backend]
	if !isKnown {
		if b.known == nil {
			b.known = map[netip.Addr]string{}
		}
		link = b.lookUp(backend)
		b.known[backend] = link
	}
	return link
}

func (b *backendLinks) currentRound() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.round
}

// forget makes the next plan look up all routes again.
func (b *backendLinks) forget() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.known = nil
	b.round++
}

// followRoutes finds changed routes, of which no event tells. Call it outside the main loop.
func (b *backendLinks) followRoutes() {
	b.mu.Lock()
	known := maps.Clone(b.known)
	b.mu.Unlock()
	for backend, link := range known {
		if len(known) > mostBackendLinks || b.lookUp(backend) != link {
			b.forget()
			return
		}
	}
}
