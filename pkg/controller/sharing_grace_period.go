package controller

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// sharingGracePeriod is how long a Service stays on an address that it may no longer share. The period starts again
// when the leader changes.
//
// The period is needed because kubectl and Helm update one Service at a time, so two Services that get the same change
// are briefly incompatible. If the period is too short, such an update changes an address. If it is too long, a
// deliberate separation is slow.
const sharingGracePeriod = 30 * time.Second

// whyMustLeaveSharedVIP explains why a Service can no longer share an address that is already in its status. Such a
// Service gets a grace period before it moves to another address.
//
// The result is "" in these cases:
//   - The Service can still share the address.
//   - The Service requests a specific address or another pool, so no grace period applies.
func (c *Controller) whyMustLeaveSharedVIP(
	vip *v1alpha1.VIP, r *ipam.Request, requested ipam.AddressRequest, statusAddrs []netip.Addr,
) string {
	addr, _ := ipam.AddressOf(vip)
	if requested.Address.IsValid() || !c.hasRequestedAddressAndPool(vip, r, requested) || !slices.Contains(statusAddrs, addr) {
		return ""
	}
	objectors := c.frontendsThatForceServiceOffVIP(vip, r)
	if len(objectors) == 0 {
		return ""
	}
	return whyCannotShareAddress(r.Frontends[0], slices.MinFunc(objectors, viprequest.CompareFrontends))
}

// deadlineToLeaveSharedVIP returns when a Service must leave the address that it may no longer share.
func (c *Controller) deadlineToLeaveSharedVIP(service types.NamespacedName) time.Time {
	stored, _ := c.deadlineToLeaveVIPByService.Load(service)
	if at, known := stored.(time.Time); known {
		return at
	}
	return c.config.Now().Add(sharingGracePeriod)
}

// warnThatServiceMustMove adds a warning that the Service can no longer share its address and is about to get
// another one. A dual-stack Service gets the warning only once.
func (p *allocationPlan) warnThatServiceMustMove(why string) {
	if !p.inSharingGracePeriod {
		p.warningsAboutKeptAddresses = append(p.warningsAboutKeptAddresses,
			fmt.Sprintf("%s. Unless this is corrected within %v, this Service gets a separate address", why, sharingGracePeriod))
	}
	p.inSharingGracePeriod = true
}

// scheduleMoveOffSharedVIP stores the plan's deadline for leaving a shared address, and queues the Service for
// that time. If the plan has no deadline, it removes the stored one.
func (c *Controller) scheduleMoveOffSharedVIP(service types.NamespacedName, p *allocationPlan) {
	if p.leaveSharedVIPAt.IsZero() {
		c.deadlineToLeaveVIPByService.Delete(service)
		return
	}
	c.deadlineToLeaveVIPByService.Store(service, p.leaveSharedVIPAt)
	if p.inSharingGracePeriod {
		c.serviceQueue.AddAfter(service, p.leaveSharedVIPAt.Sub(c.config.Now()))
	}
}
