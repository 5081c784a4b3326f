package plan

import (
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan/nodeinfo"
)

func snapshotWithServiceProxy() Snapshot {
	frontend := web()
	frontend.Forwarding = v1alpha1.ForwardServiceProxy
	return Snapshot{
		NodeSettings: NodeSettings{Node: "n1"},
		VIPs:         []*v1alpha1.VIP{vip("10.87.100.1", frontend)},
		Slices:       func(types.NamespacedName) []*discoveryv1.EndpointSlice { return nil },
		Nodes:        []nodeinfo.Node{{Name: "n1"}},
	}
}

func TestOnlyVIPsThatCalicoForwardsStayUnbound(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*Snapshot)
		want   bool
	}{
		"eBPF":                    {func(*Snapshot) {}, true},
		"the standard data plane": {func(s *Snapshot) { s.Calico.UsesEBPF = false }, false},
		"isolated":                {func(s *Snapshot) { s.Isolated = true }, false},
		"kube-proxy binds it":     {func(s *Snapshot) { s.ProxyUsesIPVS = true }, false},
		"a port with IPVS":        {func(s *Snapshot) { s.VIPs[0].Spec.Frontends[0].Forwarding = "" }, false},
	} {
		snapshot := snapshotWithServiceProxy()
		snapshot.Calico = model.CalicoOf([]string{"eth0", "bpfin.cali"})
		test.change(&snapshot)
		if got := Node(snapshot).State.VIPs[0].Unbound; got != test.want {
			t.Errorf("%s: unbound is %t", name, got)
		}
	}
}

func TestOnlyASingleMicroK8sNodeUnlistsItsVIPs(t *testing.T) {
	var planner Planner
	snapshot := snapshotWithServiceProxy()
	first := nodeinfo.Node{Name: "n1", Labels: map[string]string{"microk8s.io/cluster": "true"}}
	for _, step := range []struct {
		nodes []nodeinfo.Node
		want  bool
	}{{snapshot.Nodes, false}, {[]nodeinfo.Node{first}, true}, {[]nodeinfo.Node{first, {Name: "n2"}}, false}} {
		snapshot.Nodes = step.nodes
		if got := planner.Node(snapshot).State.UnlistsVIPs; got != step.want {
			t.Errorf("with the nodes %+v, UnlistsVIPs is %t", step.nodes, got)
		}
	}
}
