package controller

import (
	"cmp"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// replaceInvalidPoolSettings replaces the invalid values that a frontend inherited from its pool with the values that
// the VIP has stored for the same port. It returns false if there are no usable stored values. The port must then stay
// closed until the pool is corrected.
func replaceInvalidPoolSettings(f *v1alpha1.Frontend, pool *v1alpha1.VIPPool, stored []v1alpha1.Frontend) bool {
	if pool == nil {
		return true
	}
	invalid := ipam.ValidateSettings(&v1alpha1.VIPPoolSpec{Backends: f.Backends, HealthCheck: f.HealthCheck})
	if invalid.ExpectedCodes != nil && ipam.ValidateSettings(&pool.Spec).ExpectedCodes == nil {
		// The invalid codes come from the Service's annotation, not from the pool. The API server will reject them.
		invalid.ExpectedCodes = nil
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
	default:
		// The stored backends may be the Service's own choice, which the pool no longer allows.
		return false
	}
	return true
}
