package controller

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// standInFor returns the version of a mistyped pool that applies to a frontend. Its limits and permissions are those of the pool.
// An existing port keeps its previous settings, because the other fields may belong to the same rejected edit. A new port
// gets the pool's valid settings.
func standInFor(pool *v1alpha1.VIPPool, frontend v1alpha1.Frontend, previous []v1alpha1.Frontend) *v1alpha1.VIPPool {
	standIn := *pool
	spec := &standIn.Spec
	samePort := func(f v1alpha1.Frontend) bool { return viprequest.CompareFrontends(f, frontend) == 0 }
	if at := slices.IndexFunc(previous, samePort); at >= 0 {
		old := previous[at]
		spec.Scheduler, spec.Forwarding, spec.ProxyProtocol = old.Scheduler, old.Forwarding, old.ProxyProtocol
		spec.Backends, spec.HealthCheck, spec.DrainSeconds = old.Backends, old.HealthCheck, old.DrainSeconds
		spec.Announce = nil // BGP would change the default forwarding mode
		return &standIn
	}
	if ipam.ValidateBackends(spec.Backends) != nil {
		spec.Backends = nil
	}
	if ipam.ValidateHealthCheck(spec.HealthCheck) != nil {
		spec.HealthCheck = nil
	}
	return &standIn
}
