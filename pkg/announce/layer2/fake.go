package layer2

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// Fake is an in-memory Announcer for tests. Set announces each new binding once, if allowed.
type Fake struct {
	mu           sync.Mutex
	mayAnnounce  func(netip.Addr) bool
	announced    []model.Binding
	sentPackets  []model.Binding
	addressUsers map[netip.Addr]model.AddressClaim
	probed       []model.Binding
	defended     []model.Binding
	repeated     []model.Binding
	released     []model.Binding
}

// NewFake returns an Announcer that records packets instead of sending them. Only Config.Allowed
// is used; nil allows everything.
func NewFake(cfg Config) *Fake {
	f := &Fake{mayAnnounce: cfg.Allowed, addressUsers: map[netip.Addr]model.AddressClaim{}}
	if f.mayAnnounce == nil {
		f.mayAnnounce = func(netip.Addr) bool { return true }
	}
	return f
}

// Set works like Announcer.Set.
func (f *Fake) Set(bindings []model.Binding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, b := range bindings {
		if !slices.Contains(f.announced, b) {
			f.send(b)
		}
	}
	f.announced = slices.Clone(bindings)
}

func (f *Fake) send(b model.Binding) {
	if f.mayAnnounce(b.Addr) {
		f.sentPackets = append(f.sentPackets, b)
	}
}

// Run waits until the context ends.
func (f *Fake) Run(ctx context.Context) { <-ctx.Done() }

// Probe immediately returns the claims that Use has set for the bindings' addresses.
func (f *Fake) Probe(
	_ context.Context, bindings []model.Binding,
) (map[netip.Addr]model.AddressClaim, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.probed = append(f.probed, bindings...)
	found := map[netip.Addr]model.AddressClaim{}
	for _, b := range bindings {
		if s, used := f.addressUsers[b.Addr]; used {
			s.At = time.Now()
			found[b.Addr] = s
		}
	}
	return found, nil
}

// Search works like Probe.
func (f *Fake) Search(ctx context.Context, bindings []model.Binding) (map[netip.Addr]model.AddressClaim, error) {
	return f.Probe(ctx, bindings)
}

// Defend works like Announcer.Defend, without the rate limit.
func (f *Fake) Defend(b model.Binding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Contains(f.announced, b) && f.mayAnnounce(b.Addr) {
		f.defended = append(f.defended, b)
	}
}

// Use simulates another host that uses an address.
func (f *Fake) Use(s model.AddressClaim) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.addressUsers[s.Addr] = s
}

// Free undoes Use, so that no other host uses the address.
func (f *Fake) Free(addr netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.addressUsers, addr)
}

// Probed returns the bindings that were probed since the last call of Probed.
func (f *Fake) Probed() []model.Binding {
	f.mu.Lock()
	defer f.mu.Unlock()
	probed := f.probed
	f.probed = nil
	return probed
}

// Repeat works like Announcer.Repeat, without the rate limit.
func (f *Fake) Repeat(b model.Binding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if slices.Contains(f.announced, b) && f.mayAnnounce(b.Addr) {
		f.repeated = append(f.repeated, b)
	}
}

// Ask records released bindings.
func (f *Fake) Ask(gone []model.Binding) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.released = append(f.released, gone...)
}

// Asked returns the bindings of all calls of Ask.
func (f *Fake) Asked() []model.Binding {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.released)
}

// Repeated returns the bindings whose announcements were repeated.
func (f *Fake) Repeated() []model.Binding {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.repeated)
}

// Defended returns the bindings that were defended since the last call of Defended.
func (f *Fake) Defended() []model.Binding {
	f.mu.Lock()
	defer f.mu.Unlock()
	defended := f.defended
	f.defended = nil
	return defended
}

// Announced returns the bindings that are announced now.
func (f *Fake) Announced() []model.Binding {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.announced)
}

// Packets returns the announcements sent since the last call of Packets.
func (f *Fake) Packets() []model.Binding {
	f.mu.Lock()
	defer f.mu.Unlock()
	packets := f.sentPackets
	f.sentPackets = nil
	return packets
}
