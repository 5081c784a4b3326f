package controller

import (
	"testing"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	corefake "k8s.io/client-go/kubernetes/fake"

	"github.com/fairlead/fairlead/pkg/election/leasefmt"
)

func TestOnlyALivingSpeakerWithTheAddressConfirmsAnAnnouncement(t *testing.T) {
	const vip = "192.0.2.1"
	has := leasefmt.NewBoundVIPs(map[string]bool{vip: true})
	lacks := leasefmt.NewBoundVIPs(map[string]bool{"192.0.2.2": true})
	for name, test := range map[string]struct {
		living boundVIPsByLiveNode
		want   bool
	}{
		"the holder has it":               {boundVIPsByLiveNode{"n1": has, "n2": lacks}, true},
		"a successor has it":              {boundVIPsByLiveNode{"n2": has}, true},
		"the holder lists no VIPs":        {boundVIPsByLiveNode{"n1": nil}, true},
		"a standby lists no VIPs":         {boundVIPsByLiveNode{"n2": nil}, false},
		"the holder lives, and lacks it":  {boundVIPsByLiveNode{"n1": lacks, "n2": lacks}, false},
		"no speaker renews its heartbeat": {boundVIPsByLiveNode{}, false},
	} {
		if got := test.living.mayBeBoundOnAnyNode(vipNodeAssignment{vip, "n1"}); got != test.want {
			t.Errorf("%s: confirmed is %t, want %t", name, got, test.want)
		}
	}
}

func TestAStaleHeartbeatStaysUntilItsSuccessorHasWrittenTheLease(t *testing.T) {
	lease := func(name, kind string) *coordinationv1.Lease {
		labels := map[string]string{leasefmt.LabelLease: kind}
		return &coordinationv1.Lease{Namespace: "lb", Name: name, Labels: labels}
	}
	for holder, wantKept := range map[string]bool{"n1/old": true, "n2/new": false} {
		heartbeat := lease(leasefmt.HeartbeatName("n1"), leasefmt.KindHeartbeat)
		heartbeat.Annotations = map[string]string{"fairlead.dev/successors": `{"old": {"successors": {"n2/new": ["192.0.2.1"]}}}`}
		vip := lease(leasefmt.HolderLeaseName("192.0.2.1"), leasefmt.KindHolder)
		vip.Spec.HolderIdentity = &holder
		core := corefake.NewSimpleClientset(heartbeat, vip)
		c := &Controller{config: Config{Core: core, SpeakerNamespace: "lb"}}
		if err := c.deleteUnneededHeartbeatLeases(t.Context(), []*coordinationv1.Lease{heartbeat}); err != nil {
			t.Fatal(err)
		}
		_, err := core.CoordinationV1().Leases("lb").Get(t.Context(), heartbeat.Name, metav1.GetOptions{})
		if kept := err == nil; kept != wantKept {
			t.Errorf("the Lease of the VIP names %s, and the heartbeat of n1 is kept: %t", holder, kept)
		}
	}
}
