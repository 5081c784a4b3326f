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

// separationDelay is how long a Service stays on an address that it may no longer share. kubectl and Helm change one Service
// after the other, so two Services that get the same change disagree in between. A new leader counts anew.
const separationDelay = 30 * time.Second

// whySeparating returns the disagreement for which a Service would lose an address that its clients know, or "". A Service that
// names its address or another pool has nothing to wait for.
func (c *Controller) whySeparating(vip *v1alpha1.VIP, r *ipam.Request, want ipam.AddressRequest, published []netip.Addr) string {
	addr, _ := ipam.AddressOf(vip)
	if want.Address.IsValid() || !c.satisfies(vip, want) || !slices.Contains(published, addr) {
		return ""
	}
	objectors := c.refusingSharers(vip, r)
	if len(objectors) == 0 {
		return ""
	}
	return sharingDisagreement(r.Frontends[0], slices.MinFunc(objectors, viprequest.CompareFrontends))
}

// separationTime returns when a Service must leave the address that it may no longer share.
func (c *Controller) separationTime(service types.NamespacedName) time.Time {
	stored, _ := c.separations.Load(service)
	if at, known := stored.(time.Time); known {
		return at
	}
	return c.config.Now().Add(separationDelay)
}

// awaitSeparation tells the Service that it is about to move, once for both families.
func (p *allocationPlan) awaitSeparation(why string) {
	if !p.awaitsSeparation {
		p.notes = append(p.notes, fmt.Sprintf("%s. Unless this is corrected within %v, this Service gets a separate address", why, separationDelay))
	}
	p.awaitsSeparation = true
}

// scheduleSeparation remembers or forgets the time at which a Service moves.
func (c *Controller) scheduleSeparation(service types.NamespacedName, p *allocationPlan) {
	if p.separatesAt.IsZero() {
		c.separations.Delete(service)
		return
	}
	c.separations.Store(service, p.separatesAt)
	if p.awaitsSeparation {
		c.serviceQueue.AddAfter(service, p.separatesAt.Sub(c.config.Now()))
	}
}
