package vipspec

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// Only IPVS persistence keeps a client at its pod when pods are added. Transparent has none, and nodes do not share it. Routers
// may send the connections of one client to several nodes, so with BGP, session affinity needs Masquerade and one announcer.
// A Service gets both by default. A forwarding mode that somebody has chosen turns that off.

// needsPersistence reports whether a frontend has session affinity that a limit on the announcers could keep. With
// externalTrafficPolicy Local or egress, the pods' nodes announce.
func needsPersistence(f *v1alpha1.Frontend) bool {
	followsPods := vipinfo.HasLocalTrafficPolicy(f) || f.Egress != nil
	return f.AffinitySeconds > 0 && vipinfo.HasPodBackends(f) && !followsPods
}

// needsOneAnnouncer reports whether session affinity limits a VIP to one BGP announcer. The limit would have no effect with an
// aggregate route.
func needsOneAnnouncer(spec *v1alpha1.VIPSpec) bool {
	if !spec.ByBGP() || spec.Aggregate != nil {
		return false
	}

	return slices.ContainsFunc(spec.Frontends, func(f v1alpha1.Frontend) bool {
		hasDefaultMode := f.Forwarding == "" || (f.IsDelegated() && f.Fallback != "")
		return hasDefaultMode && needsPersistence(&f) && !f.NeedsHeader()
	})
}

// DescribeAffinity returns a note for the condition of each Service on an address that session affinity limits to one
// announcer, or "".
func DescribeAffinity(vips []*v1alpha1.VIP) string {
	if !slices.ContainsFunc(vips, func(vip *v1alpha1.VIP) bool { return needsOneAnnouncer(&vip.Spec) }) {
		return ""
	}
	return "Fairlead announces the address from only one node, because a Service on it has sessionAffinity. If several announcers or " +
		"the client's IP matter more, choose a forwarding mode with that Service's annotation " + viprequest.AnnotationForwarding
}
