package controller

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestAPoolByBGPInTheNodesNetworkHasAWarning(t *testing.T) {
	networks := []netip.Prefix{netip.MustParsePrefix("10.87.0.0/16"), netip.MustParsePrefix("fd87::/64")}
	lan, bgp := v1alpha1.AnnounceLAN, v1alpha1.AnnounceBGP
	for name, test := range map[string]struct {
		ways      []v1alpha1.Announcement
		addresses []v1alpha1.AddressRange
		want      string
	}{
		"inside":       {[]v1alpha1.Announcement{bgp}, []v1alpha1.AddressRange{"198.51.100.0/24", "10.87.2.0/24"}, "10.87.0.0/16 cannot reach 10.87.2.0/24"},
		"around":       {[]v1alpha1.Announcement{bgp}, []v1alpha1.AddressRange{"fd00::/8"}, "fd87::/64 cannot reach fd00::/8"},
		"elsewhere":    {[]v1alpha1.Announcement{bgp}, []v1alpha1.AddressRange{"198.51.100.0/24"}, ""},
		"in both ways": {[]v1alpha1.Announcement{lan, bgp}, []v1alpha1.AddressRange{"10.87.2.0/24"}, ""},
		"on the LAN":   {nil, []v1alpha1.AddressRange{"10.87.2.0/24"}, ""},
	} {
		pool := &v1alpha1.VIPPool{Spec: v1alpha1.VIPPoolSpec{Announce: test.ways, Addresses: test.addresses}}
		if got := warningIfBGPPoolOverlapsNodeSubnet(pool, networks); !strings.Contains(got, test.want) || test.want == "" && got != "" {
			t.Errorf("%s: %q, want %q", name, got, test.want)
		}
	}
}
