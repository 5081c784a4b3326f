package controller

import (
	"context"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// syncVIP updates the spec of a VIP object for a tenant, and names the ports that other tenants
// already have.
func (c *Controller) syncVIP(
	ctx context.Context, t tenant, vip *v1alpha1.VIP,
) (*v1alpha1.VIP, []string, error) {
	addr, ok := ipam.AddressOf(vip)
	if !ok {
		return vip, nil, nil
	}
	spec, conflicts := c.specFor(t, vip, addr)
	if equality.Semantic.DeepEqual(spec, vip.Spec) && !c.writes.isUnanswered(vip.Name) {
		return vip, conflicts, nil
	}
	if t.crowdedOut(spec) {
		return vip, nil, fmt.Errorf("%s has no port left on VIP %s: %w", t.requester, vip.Name,
			errBehind)
	}
	changed := vip.DeepCopy()
	recordArrival(changed, t)
	changed.Spec = spec
	synced, err := c.updateVIP(ctx, t.requester, changed)
	return synced, conflicts, err
}

// updateVIP writes a VIP object for a requester. The write fails if the object has a newer version.
func (c *Controller) updateVIP(
	ctx context.Context, r ipam.Requester, vip *v1alpha1.VIP,
) (*v1alpha1.VIP, error) {
	updated, err := c.config.Fairlead.FairleadV1alpha1().VIPs().Update(ctx, vip,
		metav1.UpdateOptions{})
	c.writes.answered(vip.Name, err)
	if err != nil {
		return nil, fmt.Errorf("update VIP %s: %w", vip.Name, orBehind(err))
	}
	c.writes.add(r, resourceVIPs, updated.ResourceVersion)
	return updated, nil
}

// writeStatus writes the status of a VIP object for a requester, and reports whether the status
// changed.
func (c *Controller) writeStatus(
	ctx context.Context, r ipam.Requester, vip *v1alpha1.VIP, status v1alpha1.VIPStatus,
) (bool, error) {
	if equality.Semantic.DeepEqual(status, vip.Status) {
		return false, nil
	}
	changed := vip.DeepCopy()
	changed.Status = status
	updated, err := c.config.Fairlead.FairleadV1alpha1().VIPs().UpdateStatus(ctx, changed,
		metav1.UpdateOptions{})
	if err != nil {
		return false, fmt.Errorf("write the status of VIP %s: %w", vip.Name, orBehind(err))
	}
	c.writes.add(r, resourceVIPs, updated.ResourceVersion)
	return true, nil
}

// leave removes a requester from a VIP. If nobody else uses the VIP, leave frees the address, unless
// a user created the VIP object.
func (c *Controller) leave(ctx context.Context, r ipam.Requester, vip *v1alpha1.VIP) error {
	if r.Kind == ipam.KindConfigMap {
		c.maps.problemsOf(vip.Name, r.NamespacedName, nil)
	}
	frontends := slices.DeleteFunc(slices.Clone(vip.Spec.Frontends), func(f v1alpha1.Frontend) bool {
		byHand := f.ConfigMap == "" && f.Service.UID == "" // until the Service takes it over
		return ipam.RequesterOfFrontend(f) == r && !byHand
	})
	owners := slices.DeleteFunc(slices.Clone(vip.Spec.Owners), func(o v1alpha1.Owner) bool {
		return ipam.RequesterOfOwner(o) == r
	})
	switch {
	case len(frontends) == len(vip.Spec.Frontends) && len(owners) == len(vip.Spec.Owners):
		return nil
	case len(frontends) == 0 && len(owners) == 0 && isManaged(vip):
		return c.free(ctx, r, vip)
	}
	changed := vip.DeepCopy()
	changed.Spec.Frontends, changed.Spec.Owners = frontends, owners
	if isManaged(vip) && !slices.ContainsFunc(owners,
		func(o v1alpha1.Owner) bool { return o.Kind == v1alpha1.OwnerVIP }) {
		changed.Spec.Namespace = "" // the namespace came from a reservation
	}
	_, err := c.updateVIP(ctx, r, changed)
	return err
}
