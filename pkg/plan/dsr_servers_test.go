package plan

import (
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestAServerThatHasTheVIPDoesNotSeeItAsSourceIP(t *testing.T) {
	port := func(number int32, forwarding v1alpha1.Forwarding, servers ...string) v1alpha1.Frontend {
		f := web()
		f.Port = number
		f.Forwarding = forwarding
		f.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendStatic, Addresses: servers}
		return f
	}
	result := planForNode1(nil, nil, "10.87.2.10", port(79, v1alpha1.ForwardMasquerade, "10.87.9.1"),
		port(80, v1alpha1.ForwardDirect, "10.87.9.1"), port(81, v1alpha1.ForwardMasquerade, "10.87.9.1", "10.87.9.2"))
	snats := result.State.VIPs[0].SNATs
	if len(snats) != 1 || snats[0].Backend.String() != "10.87.9.2:81" || snats[0].Source != model.FromVIP {
		t.Errorf("SNATs %v, want the VIP as source IP only toward 10.87.9.2:81", snats)
	}
	mixed := port(81, v1alpha1.ForwardMasquerade)
	policy := result.VIPPlans[0].OutlierPolicy(&mixed)
	if !policy.Source.IsValid() || len(policy.BackendsSeeingNodeIP) != 1 {
		t.Errorf("probes come from %v, except to %v; want the VIP, except to 10.87.9.1", policy.Source, policy.BackendsSeeingNodeIP)
	}
}
