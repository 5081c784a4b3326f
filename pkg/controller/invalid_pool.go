package controller

import (
	"cmp"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// replaceInvalidPoolSettings keeps a port working while its pool has invalid settings. It replaces each invalid value
// that the frontend inherited from the pool with the value that the VIP has stored for the same port. It returns false
// if there are no usable stored values. The caller must then keep the port closed until the pool is corrected.
func replaceInvalidPoolSettings(f *v1alpha1.Frontend, pool *v1alpha1.VIPPool, storedFrontends []v1alpha1.Frontend) (usable bool) {
	if pool == nil {
		return true
	}
	invalid := ipam.ValidateSettings(&v1alpha1.VIPPoolSpec{Backends: f.Backends, HealthCheck: f.HealthCheck})
	if invalid.ExpectedCodes != nil && ipam.ValidateSettings(&pool.Spec).ExpectedCodes == nil {
		// The invalid health check status codes come from the Service's annotation, not from the pool. Leave them in
		// place, so that the API server rejects them.
		invalid.ExpectedCodes = nil
	}
	if invalid == (ipam.InvalidSettings{}) {
		return true
	}
	at := slices.IndexFunc(storedFrontends, func(old v1alpha1.Frontend) bool { return old.Overlaps(f) && !viprequest.IsClosed(old) })
	if at < 0 {
		return false
	}
	old := storedFrontends[at]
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
		f.Forwarding = cmp.Or(f.Forwarding, defaultForwardingMode(*f, pool))
	default:
		// Do not reuse the stored backends. The Service may have chosen them itself, and the pool no longer allows that
		// kind of backend.
		return false
	}
	return true
}
