package controller

import (
	"cmp"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// replaceInvalidPoolSettings replaces the invalid values that a frontend got from its pool with those that are stored for its
// port. It returns false if the port has no such values, and must wait until the pool is corrected.
func replaceInvalidPoolSettings(f *v1alpha1.Frontend, pool *v1alpha1.VIPPool, stored []v1alpha1.Frontend) bool {
	if pool == nil {
		return true
	}
	invalid := ipam.ValidateSettings(&v1alpha1.VIPPoolSpec{Backends: f.Backends, HealthCheck: f.HealthCheck})
	if invalid.ExpectedCodes != nil && ipam.ValidateSettings(&pool.Spec).ExpectedCodes == nil {
		invalid.ExpectedCodes = nil // the API server rejects the Service's own health check
	}
	if invalid == (ipam.InvalidSettings{}) {
		return true
	}
	at := slices.IndexFunc(stored, func(old v1alpha1.Frontend) bool { return old.Overlaps(f) && !viprequest.IsClosed(old) })
	if at < 0 {
		return false
	}
	old := stored[at]
	oldCheck := cmp.Or(old.HealthCheck, &v1alpha1.HealthCheck{})
	if invalid.LastResort != nil {
		f.HealthCheck.LastResort = oldCheck.LastResort
	}
	if invalid.ExpectedCodes != nil {
		f.HealthCheck.ExpectedCodes = oldCheck.ExpectedCodes
	}
	switch {
	case invalid.Backends == nil:
	case old.Backends != nil && old.Backends.Kind == f.Backends.Kind:
		f.Backends.Addresses, f.Backends.NodeSelector = old.Backends.Addresses, old.Backends.NodeSelector
	case old.Backends == nil || old.Backends.Kind == v1alpha1.BackendStatic || allowsBackendKind(pool, old.Backends.Kind):
		f.Backends = old.Backends
		f.Forwarding = cmp.Or(f.Forwarding, defaultForwarding(*f, pool))
	default: // the Service may have chosen these backends, and the pool no longer allows them
		return false
	}
	return true
}
