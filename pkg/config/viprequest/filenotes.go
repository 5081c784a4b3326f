package viprequest

import (
	"fmt"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// noteVIPs names what a file leaves unsaid, and its settings without effect. Each kind has one note,
// however many VIPs it concerns.
func (p *Problems) noteVIPs(vips []fileVIP, hasRouters bool) {
	byBGP := func(vip fileVIP) bool { return slices.Contains(vip.Announce, v1alpha1.AnnounceBGP) }
	if vip, which := firstOf(vips, func(v fileVIP) bool { return v.Frontends == nil }); vip != nil {
		p.note(vip.path+".frontends", "the field is missing: all ports of %s are open to the servers of the "+
			"host. To close the others, list the open ports", which)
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
		if vip, which := firstOf(vips, func(v fileVIP) bool { return field.isSet(v) && !byBGP(v) }); vip != nil {
			p.note(vip.path+"."+field.name, "the field has no effect on %s: add announce: [BGP]", which)
		}
	}
	if vip, which := firstOf(vips, func(v fileVIP) bool { return v.Withdraw && len(v.Frontends) == 0 }); vip != nil {
		p.note(vip.path+".withdrawWithoutBackends", "there are no backends for %s: add frontends with "+
			"backends and a healthCheck", which)
	}
	if hasRouters && !slices.ContainsFunc(vips, byBGP) {
		p.note("bgp", "the routers learn no VIP: add announce: [BGP] to their VIPs")
	}
}

// firstOf returns the first such VIP, or nil, and a text with its address and the number of the others.
func firstOf(vips []fileVIP, such func(fileVIP) bool) (first *fileVIP, which string) {
	vips = slices.DeleteFunc(slices.Clone(vips), func(vip fileVIP) bool { return !such(vip) })
	switch len(vips) {
	case 0:
		return nil, ""
	case 1:
		return &vips[0], vips[0].addr.String()
	}
	return &vips[0], fmt.Sprintf("%s and %d more", vips[0].addr, len(vips)-1)
}
