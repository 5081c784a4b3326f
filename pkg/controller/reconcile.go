package controller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// kind tells reconcile where to find a requester, what the requester wants, and where to report.
type kind[T metav1.Object] struct {
	cached func() (T, bool)
	// read returns the object from the API server.
	read func(context.Context) (T, error)
	// asks reports whether the object asks for addresses.
	asks func(T) bool
	// serve gives the object its addresses, and reports the result. The VIPs are those that it has.
	serve func(context.Context, T, []*v1alpha1.VIP) error
	// end reports that the object loses all its VIPs. A deleted object is nil.
	end func(context.Context, T, []*v1alpha1.VIP) error
}

// reconcile allocates the addresses that a requester asks for, and releases the others.
func reconcile[T metav1.Object](
	ctx context.Context, c *Controller, r ipam.Requester, k kind[T],
) error {
	if err := c.writes.wait(r); err != nil {
		return err
	}
	c.writes.waitForOthers()
	vips := c.vipsOf(r)
	object, exists := k.cached()
	asks := exists && k.asks(object)
	if len(vips) > 0 && (!asks || slices.ContainsFunc(vips, func(vip *v1alpha1.VIP) bool {
		_, earlier := uses(vip, r, object.GetUID())
		return earlier
	})) {
		// The cache may be older than the VIPs, for example after another leader created the VIPs.
		// A live read must confirm that the controller may release an address.
		live, err := k.read(ctx)
		switch {
		case apierrors.IsNotFound(err):
			var none T
			object, asks = none, false
		case err != nil:
			return fmt.Errorf("read %s before releasing its addresses: %w", r, err)
		default:
			object, asks = live, k.asks(live)
		}
	}
	if !asks {
		c.allocator.Withdraw(r)
		if err := k.end(ctx, object, vips); err != nil {
			return err
		}
		return c.release(ctx, r, vips)
	}
	earlier, own := partition(vips, func(vip *v1alpha1.VIP) bool {
		now, _ := uses(vip, r, object.GetUID())
		return now
	})
	if err := c.release(ctx, r, earlier); err != nil {
		return err
	}
	return k.serve(ctx, object, own)
}

// uses reports whether a requester uses a VIP, and whether an earlier object of the same name does.
// A person who writes a frontend by hand may leave out the UID.
func uses(vip *v1alpha1.VIP, r ipam.Requester, uid types.UID) (now, earlier bool) {
	see := func(user ipam.Requester, has string) {
		now = now || user == r && (has == "" || has == string(uid))
		earlier = earlier || user == r && has != "" && has != string(uid)
	}
	for _, f := range vip.Spec.Frontends {
		see(ipam.RequesterOfFrontend(f), f.Service.UID)
	}
	for _, o := range vip.Spec.Owners {
		see(ipam.RequesterOfOwner(o), o.UID)
	}
	return now, earlier
}

// vipsOf lists the VIPs that a requester uses. The requester may be an earlier one of the same name.
func (c *Controller) vipsOf(r ipam.Requester) []*v1alpha1.VIP {
	return c.vipsBy(indexRequester, r.String())
}

// vipsBy lists the VIPs with a key of an index, sorted by name.
func (c *Controller) vipsBy(index, key string) (vips []*v1alpha1.VIP) {
	objects, err := c.vipIndex.ByIndex(index, key)
	if err != nil {
		return nil // the index exists since watch: no other error is possible
	}
	for _, object := range objects {
		if vip, ok := object.(*v1alpha1.VIP); ok && vip.DeletionTimestamp == nil {
			vips = append(vips, vip)
		}
	}
	slices.SortFunc(vips, func(a, b *v1alpha1.VIP) int { return strings.Compare(a.Name, b.Name) })
	return vips
}

// release removes a requester from VIPs.
func (c *Controller) release(ctx context.Context, r ipam.Requester, vips []*v1alpha1.VIP) error {
	var errs []error
	for _, vip := range vips {
		errs = append(errs, c.leave(ctx, r, vip))
	}
	if err := errors.Join(errs...); err != nil || len(vips) == 0 {
		return err
	}
	klog.FromContext(ctx).Info("Released addresses", "of", r, "addresses", listAddresses(vips))
	return nil
}
