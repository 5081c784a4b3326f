package ipvs

import (
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Fake simulates a Kernel in memory for tests. It rejects the same changes as the kernel.
type Fake struct {
	mu                sync.Mutex
	virtualServices   map[model.Frontend]model.VirtualService
	added             map[model.Frontend][]netip.AddrPort // the backends in the order in which they were added
	writes            []Change
	failOn            func(Change) error
	missingSchedulers []string // the schedulers that the simulated kernel does not have

	connections map[model.Frontend]map[netip.AddrPort]int // the counts that Connect has set
}

// NewFake returns a Fake with the given virtual services.
func NewFake(virtualServices ...model.VirtualService) *Fake {
	f := &Fake{virtualServices: map[model.Frontend]model.VirtualService{}, added: map[model.Frontend][]netip.AddrPort{}}
	for _, s := range virtualServices {
		f.virtualServices[s.Frontend] = s
		f.added[s.Frontend] = model.Map(s.Backends, func(b model.Backend) netip.AddrPort { return b.Addr })
	}
	return f
}

// FailOn sets a function that can return an error for a change. The change then fails with the
// error. nil removes the function.
func (f *Fake) FailOn(fail func(Change) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failOn = fail
}

// RemoveSchedulers removes schedulers from the simulated kernel.
func (f *Fake) RemoveSchedulers(schedulers ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.missingSchedulers = schedulers
}

// HasScheduler behaves like Kernel.HasScheduler.
func (f *Fake) HasScheduler(name string) (bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !slices.Contains(f.missingSchedulers, name), nil
}

// Writes returns the changes since the last call of Writes.
func (f *Fake) Writes() []Change {
	f.mu.Lock()
	defer f.mu.Unlock()
	writes := f.writes
	f.writes = nil
	return writes
}

// VirtualServices behaves like Kernel.VirtualServices.
func (f *Fake) VirtualServices() ([]model.VirtualService, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	virtualServices := make([]model.VirtualService, 0, len(f.virtualServices))
	for _, s := range f.virtualServices {
		virtualServices = append(virtualServices, cloneService(s))
	}
	return model.Sorted(virtualServices, model.CompareVirtualServices), nil
}

// VirtualService behaves like Kernel.VirtualService.
func (f *Fake) VirtualService(frontend model.Frontend) (model.VirtualService, bool, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s, ok := f.virtualServices[frontend]
	return cloneService(s), ok, nil
}

// BackendsAsAdded behaves like Kernel.BackendsAsAdded.
func (f *Fake) BackendsAsAdded(frontend model.Frontend) ([]model.Backend, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	backends := f.virtualServices[frontend].Backends
	return model.Map(f.added[frontend], func(addr netip.AddrPort) model.Backend {
		i, _ := slices.BinarySearchFunc(backends, model.Backend{Addr: addr}, model.Backend.Compare)
		return backends[i]
	}), nil
}

// Has behaves like Kernel.Has.
func (f *Fake) Has(frontend model.Frontend) (bool, error) {
	_, found, err := f.VirtualService(frontend)
	return found, err
}

// Frontends behaves like Kernel.Frontends.
func (f *Fake) Frontends() ([]model.Frontend, error) {
	virtualServices, err := f.VirtualServices()
	frontends := make([]model.Frontend, 0, len(virtualServices))
	for _, vs := range virtualServices {
		frontends = append(frontends, vs.Frontend)
	}
	return frontends, err
}

// Close does nothing.
func (f *Fake) Close() {}

// Apply behaves like Kernel.Apply.
func (f *Fake) Apply(changes []Change) (applied int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return applyAll(changes, f.apply)
}

// ApplyAtOnce behaves like Kernel.ApplyAtOnce.
func (f *Fake) ApplyAtOnce(changes []Change) error {
	_, err := f.Apply(changes)
	return err
}

func (f *Fake) apply(c Change) error {
	if f.failOn != nil {
		if err := f.failOn(c); err != nil {
			return err
		}
	}
	var err error
	switch c.Op {
	case AddService, EditService, DeleteService:
		err = f.writeVirtualService(c)
	default:
		err = f.writeBackend(c)
	}
	if err == nil {
		f.writes = append(f.writes, c)
	}
	return explainError(c, err)
}

func (f *Fake) writeVirtualService(c Change) error {
	if _, err := toService(c.virtualService()); err != nil {
		return err
	}

	s, exists := f.virtualServices[c.Frontend]
	if c.Op == DeleteService {
		delete(f.virtualServices, c.Frontend)
		delete(f.added, c.Frontend)
		return nil
	}
	if c.Op == EditService && !exists {
		return unix.ESRCH
	}
	if slices.Contains(f.missingSchedulers, c.Scheduler.Name) {
		return unix.ENOENT
	}

	s.Frontend = c.Frontend
	s.Scheduling = c.Scheduling
	f.virtualServices[c.Frontend] = s
	return nil
}

func (f *Fake) writeBackend(c Change) error {
	if err := checkFamily(c.Frontend, c.Backend); err != nil {
		return err
	}
	s, exists := f.virtualServices[c.Frontend]
	if !exists && c.Op == DeleteBackend {
		return nil
	}
	if !exists {
		return unix.ESRCH
	}

	s = cloneService(s)
	i, found := slices.BinarySearchFunc(s.Backends, c.Backend, model.Backend.Compare)
	switch {
	case c.Op == AddBackend && !found:
		s.Backends = slices.Insert(s.Backends, i, c.Backend)
		f.added[c.Frontend] = append(f.added[c.Frontend], c.Backend.Addr)
	case c.Op == AddBackend, c.Op == EditBackend && found:
		s.Backends[i] = c.Backend
	case c.Op == EditBackend:
		return unix.ENOENT
	case c.Op == DeleteBackend && found:
		s.Backends = slices.Delete(s.Backends, i, i+1)
		f.added[c.Frontend] = slices.DeleteFunc(f.added[c.Frontend], func(addr netip.AddrPort) bool { return addr == c.Backend.Addr })
	case c.Op == DeleteBackend:
	default:
		return fmt.Errorf("%s is not a change", c.Op)
	}

	f.virtualServices[c.Frontend] = s
	return nil
}

func cloneService(s model.VirtualService) model.VirtualService {
	s.Backends = slices.Clone(s.Backends)
	return s
}

// Connect sets the number of connections that the fake reports for a backend while that backend exists.
func (f *Fake) Connect(frontend model.Frontend, backend netip.AddrPort, count int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.connections == nil {
		f.connections = map[model.Frontend]map[netip.AddrPort]int{}
	}
	if f.connections[frontend] == nil {
		f.connections[frontend] = map[netip.AddrPort]int{}
	}
	f.connections[frontend][backend] = count
}

// Connections behaves like Kernel.Connections.
func (f *Fake) Connections(frontend model.Frontend) (map[netip.AddrPort]int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	counts := map[netip.AddrPort]int{}
	for _, b := range f.virtualServices[frontend].Backends {
		counts[b.Addr] = f.connections[frontend][b.Addr]
	}
	return counts, nil
}

// OpenConnections behaves like Kernel.OpenConnections. All connections of the fake are established.
func (f *Fake) OpenConnections(frontend model.Frontend) (map[netip.AddrPort]int, error) {
	return f.Connections(frontend)
}
