package lbyaml

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/compat"
)

// noteVIPs adds notes about defaults of VIPs that may surprise the user, and about settings that have no effect. If the
// same note applies to several VIPs, it is added only once.
func (p *Problems) noteVIPs(vips []fileVIP, hasRouters bool) {
	byBGP := func(vip fileVIP) bool { return slices.Contains(vip.Announce, v1alpha1.AnnounceBGP) }
	isOpenByDefault := func(vip fileVIP) bool { return vip.Frontends == nil && vip.OpenPorts == nil }
	if vip, which := firstMatchingVIP(vips, isOpenByDefault); vip != nil {
		p.addNote(vip.path+".frontends", "the field is not set, so clients can reach every port of the host through %s. "+
			"To restrict this, list the allowed ports in this field", which)
	}

	for _, field := range []struct {
		name  string
		isSet func(fileVIP) bool
	}{
		{"communities", func(v fileVIP) bool { return len(v.Communities) > 0 }},
		{"bgpPeers", func(v fileVIP) bool { return len(v.BGPPeers) > 0 }},
		{"aggregate", func(v fileVIP) bool { return v.Aggregate != nil }},
		{"withdrawWithoutBackends", func(v fileVIP) bool { return v.Withdraw }},
	} {
		if vip, which := firstMatchingVIP(vips, func(v fileVIP) bool { return field.isSet(v) && !byBGP(v) }); vip != nil {
			p.addNote(vip.path+"."+field.name, "this field has no effect on %s, because it only applies to BGP. "+
				"Set the VIP's \"announce\" field to [BGP], or remove the field", which)
		}
	}

	if vip, which := firstMatchingVIP(vips, func(v fileVIP) bool { return v.Withdraw && len(v.Frontends) == 0 }); vip != nil {
		p.addNote(vip.path+".withdrawWithoutBackends", "this field has no effect on %s, because there are no backends. "+
			"Add an entry to \"frontends\" with the fields \"backends\" and \"healthCheck\"", which)
	}
	if hasRouters && !slices.ContainsFunc(vips, byBGP) {
		p.addNote("bgp", "BGP routers are configured, but no VIP is announced to them. Set the field \"announce\" to [BGP] on each VIP that "+
			"the routers should receive")
	}
}

// noteLosses adds a note for each combination of frontend settings that is allowed, but has a limitation. Package
// compat defines these combinations.
func (p *Problems) noteLosses(path string, vip *v1alpha1.VIPSpec) {
	for _, f := range vip.Frontends {
		port := compat.Of(&f).At(vip)
		for _, rule := range slices.Concat(port.Rules(compat.Warned), port.Rules(compat.Noted)) {
			p.addNote(path+".frontends", "port %s: %s", f.Ports(), port.Explain(rule))
		}
	}
}

// firstMatchingVIP returns the first VIP that matches, or nil. It also returns a text that summarizes all matching VIPs
// for a message, such as "192.0.2.10 and 2 more".
func firstMatchingVIP(vips []fileVIP, matches func(fileVIP) bool) (first *fileVIP, which string) {
	vips = slices.DeleteFunc(slices.Clone(vips), func(vip fileVIP) bool { return !matches(vip) })
	if len(vips) == 0 {
		return nil, ""
	}
	return &vips[0], model.ListFew(model.Map(vips, func(vip fileVIP) string { return vip.addr.String() }), 1)
}
