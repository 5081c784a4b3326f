package speaker

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestAPlanSeesAllInterfacesExceptThoseOfPods(t *testing.T) {
	links := []model.Interface{
		{Name: "cali1234"}, {Name: "dmz"}, {Name: "eth0", Prefixes: []netip.Prefix{netip.MustParsePrefix("10.87.0.0/16")}},
		{Name: "gateway"}, {Name: "unnumbered"},
	}
	vips := []*v1alpha1.VIP{{Spec: v1alpha1.VIPSpec{Interfaces: []string{"dmz"}, Gateway: "fe80::1%gateway"}}}
	routers := []netip.Addr{netip.MustParseAddr("10.87.0.254"), netip.MustParseAddr("fe80::2%unnumbered")}
	got := model.Map(withoutPodInterfaces(links, vips, routers), func(link model.Interface) string { return link.Name })
	if want := []string{"dmz", "eth0", "gateway", "unnumbered"}; !slices.Equal(got, want) {
		t.Errorf("the plan sees %v, want %v", got, want)
	}
}
