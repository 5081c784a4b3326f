package speaker

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/iprange"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const (
	// repeatedDeletions is how often one IPVS service must vanish before kube-proxy counts as the cause. A switch of the
	// forwarding mode ends connections, so it must not follow from a leftover device of kube-proxy and an ipvsadm -C or two.
	repeatedDeletions = 3
	// minDeletionInterval keeps the retries of one repair from counting as further deletions.
	minDeletionInterval = time.Second
	// maxPublishedDeletions limits Info.DeletedByKubeProxy to a few kB. Further ranges follow when the first have switched.
	maxPublishedDeletions = 128
)

// kubeProxyDeletions has the IPVS services that have recently vanished beside kube-proxy in ipvs mode.
type kubeProxyDeletions struct {
	byFrontend map[model.Frontend]deletionCount
	// repeatedAt is when a service last vanished repeatedly. After that, one deletion of another service is evidence
	// enough, because kube-proxy may sync that service's IP family only every 30 s.
	repeatedAt time.Time
}

type deletionCount struct {
	count int
	last  time.Time
}

func (d *kubeProxyDeletions) record(frontends []model.Frontend) {
	for _, frontend := range frontends {
		if was := d.byFrontend[frontend]; time.Since(was.last) >= minDeletionInterval {
			d.byFrontend[frontend] = deletionCount{was.count + 1, time.Now()}
		}
		if d.byFrontend[frontend].count >= repeatedDeletions {
			d.repeatedAt = time.Now()
		}
	}
}

// forgetHarmless forgets the deletions that are old, or whose VIP no longer uses Fairlead's IPVS services.
func (d *kubeProxyDeletions) forgetHarmless(rows []*vipStateRow) {
	balanced := map[netip.Addr]bool{}
	for _, row := range rows {
		balanced[row.addr] = slices.ContainsFunc(row.vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return !f.IsDelegated() })
	}
	maps.DeleteFunc(d.byFrontend, func(frontend model.Frontend, deleted deletionCount) bool {
		return !balanced[frontend.Addr] || time.Since(deleted.last) >= reason.DamageCountsFor
	})
}

// confirmed returns the VIPs whose IPVS services have vanished, as ranges, if kube-proxy is known to be the cause.
func (d *kubeProxyDeletions) confirmed() []string {
	if time.Since(d.repeatedAt) >= reason.DamageCountsFor {
		return nil
	}
	var ranges []iprange.Range
	for frontend := range d.byFrontend {
		ranges = append(ranges, iprange.Range{First: frontend.Addr, Last: frontend.Addr})
	}
	return model.Map(truncateSlice(maxPublishedDeletions, iprange.NewSet(ranges...).Ranges()), iprange.Range.String)
}
