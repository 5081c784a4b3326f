package controller

import (
	"fmt"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/compat"
)

// whyEgressFromVIPIsDenied explains why the pods of a frontend may not use the VIP as the source IP of outgoing
// connections. It returns "" if they may. If the pool was deleted, only a Service that already had the VIP as its
// source IP may keep using it.
func whyEgressFromVIPIsDenied(f v1alpha1.Frontend, pool *v1alpha1.VIPPool, previousFrontends []v1alpha1.Frontend) string {
	const effect = "outgoing connections of the pods use the node's address instead of the VIP, because "
	conflict := compat.Of(&f).Incompatibility(compat.Egress)
	switch {
	case f.Egress == nil:
		return ""
	case pool == nil && !slices.ContainsFunc(previousFrontends, func(old v1alpha1.Frontend) bool { return old.Egress != nil }):
		return effect + "the address is not in any VIPPool. Add it to a VIPPool with spec.allowEgress"
	case pool != nil && !pool.Spec.AllowEgress:
		return fmt.Sprintf(effect+"VIPPool %q does not allow egress. Ask the pool's administrator to set spec.allowEgress", pool.Name)
	case conflict.Found():
		return effect + conflict.String()
	}
	return ""
}
