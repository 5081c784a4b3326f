package ipvs

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
)

// None stands for Kernel and Counter on a kernel without IPVS. It has no virtual services, and refuses all changes.
type None struct{}

// VirtualServices returns none.
func (None) VirtualServices() ([]model.VirtualService, error) { return nil, nil }

// Frontends returns none.
func (None) Frontends() ([]model.Frontend, error) { return nil, nil }

// VirtualService finds none.
func (None) VirtualService(model.Frontend) (model.VirtualService, bool, error) {
	return model.VirtualService{}, false, nil
}

// Has finds none.
func (None) Has(model.Frontend) (bool, error) { return false, nil }

// Connections counts none.
func (None) Connections(model.Frontend) (map[netip.AddrPort]int, error) { return nil, nil }

// OpenConnections counts none.
func (None) OpenConnections(model.Frontend) (map[netip.AddrPort]int, error) { return nil, nil }

// Apply returns ErrNoIPVS.
func (None) Apply([]Change) (int, error) { return 0, ErrNoIPVS }

// MissingModule returns the module of IPVS.
func (None) MissingModule() model.MissingModule { return model.MissingModule{Module: model.ModuleIPVS} }

// Services counts none.
func (None) Services() (map[model.Frontend]Counters, error) { return nil, nil }

// Backends counts none.
func (None) Backends(model.Frontend) (map[netip.AddrPort]BackendCounters, error) { return nil, nil }

// Close does nothing.
func (None) Close() {}
