package reason

import (
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// vipWithConditions returns a BGP VIP with one frontend. A condition has the form TYPE/STATUS/REASON.
func vipWithConditions(backends string, conditions ...string) *v1alpha1.VIP {
	vip := &v1alpha1.VIP{Spec: v1alpha1.VIPSpec{Frontends: []v1alpha1.Frontend{{Port: 80}}}, Status: v1alpha1.VIPStatus{Backends: backends}}
	vip.Spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}
	for _, text := range conditions {
		parts := strings.Split(text, "/")
		vip.Status.Conditions = append(vip.Status.Conditions,
			metav1.Condition{Type: parts[0], Status: metav1.ConditionStatus(parts[1]), Reason: parts[2]})
	}
	return vip
}

func TestWorstProblemOfAVIP(t *testing.T) {
	const held, unserved, unmapped = "Held/True/Announced", "Served/False/NoReadyBackend", "Mapped/False/NotAsMapped"
	withoutFrontends := func(vip *v1alpha1.VIP) *v1alpha1.VIP {
		vip.Spec.Frontends = nil
		return vip
	}
	withProblems := func(effects ...Effect) *v1alpha1.VIP {
		vip := vipWithConditions("1/1", held, unmapped, "Forwarded/False/NotAsWished")
		for _, effect := range effects {
			vip.Status.ForwardingProblems = append(vip.Status.ForwardingProblems, v1alpha1.ForwardingProblem{Reason: effect.Code})
		}
		vip.Status.Conditions[2].Message = ForwardingProblems(vip.Status.ForwardingProblems).String()
		return vip
	}
	invalid := vipWithConditions("1/1", held)
	invalid.Spec.NodeSelector = &metav1.LabelSelector{MatchLabels: map[string]string{"a b": "c"}}
	recovered := vipWithConditions("1/2", held, "Served/True/BackendsReady", "AddressConflict/False/NoConflict", "Covered/True/InPool")
	for name, test := range map[string]struct {
		vip         *v1alpha1.VIP
		routeUnused bool
		want        string
	}{
		"healthy":                     {vip: vipWithConditions("1/1", held)},
		"recovered":                   {vip: recovered},
		"new":                         {vip: vipWithConditions("", "Mapped/True/Mapped")},
		"freed":                       {vip: withoutFrontends(vipWithConditions("", "Held/False/Freed"))},
		"reserved":                    {vip: withoutFrontends(vipWithConditions("0/0", held))},
		"a failed reservation":        {vip: withoutFrontends(vipWithConditions("", "Bound/False/AllocationFailed")), want: "AllocationFailed"},
		"no node and no backend":      {vip: vipWithConditions("0/0", "Held/False/NoCandidate", unserved), want: "NoCandidate"},
		"no BGPPeer":                  {vip: vipWithConditions("1/1", "Held/False/NoBGPPeer"), want: "NoBGPPeer"},
		"no BGPPeer and no backend":   {vip: vipWithConditions("0/1", "Held/False/NoBGPPeer", unserved), want: "NoReadyBackend"},
		"contested":                   {vip: vipWithConditions("1/1", held, "AddressConflict/True/AddressConflict"), want: "AddressConflict"},
		"an unused route":             {vip: vipWithConditions("1/1", held, unmapped), routeUnused: true, want: "RouteUnused"},
		"no backend":                  {vip: vipWithConditions("0/2", held, unserved, unmapped), want: "NoReadyBackend"},
		"one Service has no backend":  {vip: vipWithConditions("1/2", held, unserved), want: "NoReadyBackend"},
		"mapped to a missing Service": {vip: withoutFrontends(vipWithConditions("0/0", held, unmapped)), want: "NotAsMapped"},
		"masqueraded":                 {vip: withProblems(Masqueraded), want: "Masqueraded"},
		"masqueraded and unanswered":  {vip: withProblems(Masqueraded, NoneAnswered), want: "Unanswered"},
		"an invalid selector":         {vip: invalid, want: "BadSelector"},
		"outside all pools":           {vip: vipWithConditions("1/1", held, "Covered/False/NotInPool"), want: "NotInPool"},
	} {
		if got := WorstProblem(test.vip, test.routeUnused); got != test.want {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}
