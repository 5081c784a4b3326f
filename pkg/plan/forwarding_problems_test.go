package plan

import (
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestEachServiceOfAVIPLearnsOnlyAboutItsOwnForwarding(t *testing.T) {
	frontend := func(name string, port int32, forwarding v1alpha1.Forwarding) v1alpha1.Frontend {
		f := frontendWith(forwarding, nil)
		f.Service.Name, f.Port, f.Scheduler = name, port, "rr"
		return f
	}
	v := vip("10.87.2.10", frontend("web", 80, v1alpha1.ForwardDirect),
		frontend("web", 81, v1alpha1.ForwardDirect), frontend("web-2", 82, v1alpha1.ForwardTransparent),
		frontend("fine", 83, v1alpha1.ForwardMasquerade))
	all := vipPlan(planForNode("n1", true, v, endpoint{address: "10.244.2.2", node: "n2"}), v.Name).ForwardingProblems
	for name, want := range map[string]string{
		"web":   "port 80/TCP is masqueraded: forwarding mode Direct needs backends that have the VIP",
		"web-2": "port 82/TCP is masqueraded: forwarding mode Transparent needs the scheduler mh",
		"fine":  "",
	} {
		got := strings.Join(all.Of("default/"+name).Messages(), "; ")
		if !strings.HasPrefix(got, want) || strings.Count(got, "masqueraded") != strings.Count(want, "masqueraded") {
			t.Errorf("%s: %q, want only %q", name, got, want)
		}
	}
}
