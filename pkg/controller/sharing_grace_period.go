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

// sharingGracePeriod is how long a Service stays on an address that it may no longer share. kubectl and Helm change one Service
// after the other, so two Services that get the same change disagree in between. A new leader counts anew.
const sharingGracePeriod = 30 * time.Second

// whySharingEnds returns the disagreement for which a Service would lose an address that its clients know, or "". A Service that
// names its address or another pool has nothing to wait for.
func (c *Controller) whySharingEnds(vip *v1alpha1.VIP, r *ipam.Request, want ipam.AddressRequest, published []netip.Addr) string {
	addr, _ := ipam.AddressOf(vip)
	if want.Address.IsValid() || !c.matchesRequest(vip, want) || !slices.Contains(published, addr) {
		return ""
	}
	objectors := c.incompatibleSharers(vip, r)
	if len(objectors) == 0 {
		return ""
	}
	return whyCannotShare(r.Frontends[0], slices.MinFunc(objectors, viprequest.CompareFrontends))
}

// sharingDeadline returns when a Service must leave the address that it may no longer share.
func (c *Controller) sharingDeadline(service types.NamespacedName) time.Time {
	stored, _ := c.sharingDeadlines.Load(service)
	if at, known := stored.(time.Time); known {
		return at
	}
	return c.config.Now().Add(sharingGracePeriod)
}

// warnOfSharingDeadline tells the Service that it is about to move, once for both families.
func (p *allocationPlan) warnOfSharingDeadline(why string) {
	if !p.inSharingGracePeriod {
		p.warnings = append(p.warnings, fmt.Sprintf("%s. Unless this is corrected within %v, this Service gets a separate address", why, sharingGracePeriod))
	}
	p.inSharingGracePeriod = true
}

// trackSharingDeadline remembers or forgets the time at which a Service moves.
func (c *Controller) trackSharingDeadline(service types.NamespacedName, p *allocationPlan) {
	if p.leaveSharedVIPAt.IsZero() {
		c.sharingDeadlines.Delete(service)
		return
	}
	c.sharingDeadlines.Store(service, p.leaveSharedVIPAt)
	if p.inSharingGracePeriod {
		c.serviceQueue.AddAfter(service, p.leaveSharedVIPAt.Sub(c.config.Now()))
	}
}
