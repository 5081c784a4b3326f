package ipvs

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// None replaces Kernel and Counter on a host without IPVS. It has no virtual services, and rejects all changes.
type None struct{}

// VirtualServices returns no services, because the host does not have IPVS.
func (None) VirtualServices() ([]model.VirtualService, error) { return nil, nil }

// Frontends returns no frontends, because the host does not have IPVS.
func (None) Frontends() ([]model.Frontend, error) { return nil, nil }

// VirtualService reports that the service does not exist.
func (None) VirtualService(model.Frontend) (model.VirtualService, bool, error) {
	return model.VirtualService{}, false, nil
}

// Has always returns false.
func (None) Has(model.Frontend) (bool, error) { return false, nil }

// Connections returns no connection counts.
func (None) Connections(model.Frontend) (map[netip.AddrPort]int, error) { return nil, nil }

// OpenConnections returns no connection counts.
func (None) OpenConnections(model.Frontend) (map[netip.AddrPort]int, error) { return nil, nil }

// Apply returns ErrNoIPVS.
func (None) Apply([]Change) (int, error) { return 0, ErrNoIPVS }

// BackendsAsAdded returns no backends.
func (None) BackendsAsAdded(model.Frontend) ([]model.Backend, error) { return nil, nil }

// ApplyAtOnce returns ErrNoIPVS.
func (None) ApplyAtOnce([]Change) error { return ErrNoIPVS }

// MissingModule reports that the IPVS module itself is missing.
func (None) MissingModule() model.MissingModule { return model.MissingModule{Module: model.ModuleIPVS} }

// Services returns no counters.
func (None) Services() (map[model.Frontend]Counters, error) { return nil, nil }

// Backends returns no counters.
func (None) Backends(model.Frontend) (map[netip.AddrPort]BackendCounters, error) { return nil, nil }

// Close does nothing.
func (None) Close() {}
