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

// needsPersistence reports whether a frontend has session affinity that one announcer could keep. With externalTrafficPolicy Local,
// all nodes with pods announce.
func needsPersistence(f *v1alpha1.Frontend) bool {
	return f.AffinitySeconds > 0 && vipinfo.HasPodBackends(f) && !vipinfo.HasLocalTrafficPolicy(f)
}

// needsOneAnnouncer reports whether a frontend limits its VIP to one BGP announcer.
func needsOneAnnouncer(f v1alpha1.Frontend) bool {
	hasDefaultMode := f.Forwarding == "" || (f.IsDelegated() && f.Fallback != "")
	return hasDefaultMode && needsPersistence(&f) && !f.NeedsHeader()
}

// limitAnnouncersForAffinity lets only one node announce a VIP by BGP, if one of its frontends needs that.
func limitAnnouncersForAffinity(spec *v1alpha1.VIPSpec) {
	if spec.ByBGP() && slices.ContainsFunc(spec.Frontends, needsOneAnnouncer) {
		spec.MaxAnnouncers = 1
	}
}

// DescribeAffinity returns a note for a Service's condition if session affinity has changed the defaults of BGP, or "".
func DescribeAffinity(c Contribution, vips []*v1alpha1.VIP) string {
	for _, vip := range vips {
		own, _ := c.split(vip.Spec.Frontends)
		if vip.Spec.ByBGP() && slices.ContainsFunc(own, needsOneAnnouncer) {
			return "To keep sessionAffinity, only one node announces the address, and forwarding mode Transparent is not used. " +
				"If the client's IP or several announcers matter more, set the annotation " + viprequest.AnnotationForwarding + " to Transparent"
		}
	}
	return ""
}
