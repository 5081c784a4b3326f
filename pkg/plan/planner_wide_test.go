package plan

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// wideVIP has the settings that randomVIP leaves out.
func (h *history) wideVIP(i int) *v1alpha1.VIP {
	v := h.randomVIP(i)
	for k := range v.Spec.Frontends {
		f := &v.Spec.Frontends[k]
		switch h.IntN(9) {
		case 0:
			f.Egress = &v1alpha1.Egress{Destinations: []string{"0.0.0.0/0"}}
		case 1:
			if k == 1 {
				f.EndPort, f.PortName, f.AffinitySeconds = 200, v1alpha1.PortRangeName, int32(h.IntN(2)*60)
			}
		case 2:
			f.Forwarding, f.Backends, f.HealthCheck, f.NodePort = v1alpha1.ForwardServiceProxy, nil, nil, 31000
		case 3:
			f.ProxyProtocol, f.Forwarding = "v2", ""
			f.SourceRanges = append(f.SourceRanges, v1alpha1.OnlyWithHeader)
		case 4:
			f.InternalTraffic = v1alpha1.InternalServiceProxy
		case 5:
			f.SourceRanges = []string{[]string{"10.87.0.2/32", "10.244.3.0/24", "10.87.0.0/24"}[h.IntN(3)]}
		case 6:
			f.Backends, f.NodePort = &v1alpha1.Backends{Kind: v1alpha1.BackendNodePort}, 31000
		}
	}
	switch h.IntN(6) {
	case 0:
		v.Spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}
		v.Spec.MaxAnnouncers, v.Spec.WithdrawWithoutBackends = int32(h.IntN(3)), h.IntN(2) == 0
	case 1:
		v.Spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceLAN, v1alpha1.AnnounceBGP}
	}
	if h.IntN(3) == 0 {
		v.Spec.Gateway = "10.87.255.1"
	}
	if h.IntN(4) == 0 {
		v.Spec.NodeSelector = &metav1.LabelSelector{MatchLabels: map[string]string{"edge": ""}}
	}
	return v
}

// wideChange makes one change. Nodes stay sorted and unique, and one field changes at a time.
func (h *history) wideChange() string {
	i := h.IntN(4)
	name := fmt.Sprintf("10.87.2.%d", 10+i)
	at, exists := slices.BinarySearchFunc(h.VIPs, name, func(v *v1alpha1.VIP, name string) int { return strings.Compare(v.Name, name) })
	toggle := func(m map[string]bool) map[string]bool {
		m = maps.Clone(m)
		if m == nil {
			m = map[string]bool{}
		}
		m[name] = !m[name]
		return m
	}
	switch h.IntN(14) {
	case 0, 1:
		h.VIPs = slices.Clone(h.VIPs)
		if !exists {
			h.VIPs = slices.Insert(h.VIPs, at, nil)
		}
		h.VIPs[at] = h.wideVIP(i)
		return "VIP"
	case 2, 3:
		service := types.NamespacedName{Namespace: "default", Name: fmt.Sprintf("web-%d", h.IntN(4))}
		var of []endpoint
		for range h.IntN(4) {
			n := 1 + h.IntN(4)
			address := fmt.Sprintf("10.244.%d.%d", n, 2+h.IntN(2))
			if h.IntN(6) == 0 {
				address = fmt.Sprintf("10.87.0.%d", n)
			}
			of = append(of, endpoint{address: address, node: fmt.Sprint("n", n), ready: ptr(h.IntN(4) > 0)})
		}
		slice := endpointSlice(discoveryv1.AddressTypeIPv4, "http", []int32{80, 8080}[h.IntN(2)], of...)
		slice.Labels = map[string]string{discoveryv1.LabelManagedBy: "endpointslice-controller.k8s.io"}
		h.slices[service] = []*discoveryv1.EndpointSlice{slice}
		return "pods"
	case 4:
		h.Held = toggle(h.Held)
		return "held"
	case 5:
		h.Routed = toggle(h.Routed)
		return "routed"
	case 6:
		h.changeThisNode()
		return "this node"
	case 7:
		h.Nodes = slices.Clone(h.Nodes)
		if len(h.Nodes) == 3 {
			h.Nodes = append(h.Nodes, nodeInfo("n4", h.interfaces))
		} else {
			h.Nodes = h.Nodes[:3]
		}
		return "n4 comes or goes"
	}
	return h.changeNode(name)
}

// changeNode changes one field of a node. name is that of a VIP.
func (h *history) changeNode(name string) string {
	h.Nodes = slices.Clone(h.Nodes)
	n, on := &h.Nodes[h.IntN(len(h.Nodes))], h.IntN(2) == 0
	fields := []string{"Ready", "Cordoned", "Labels", "TunnelEndpoints", "TunnelFailures", "TunnelError", "PolicyBypass", "NoRelay",
		"UnreachableGateways", "PodNetworks", "Own", "FailedVIPs", "Sessions", "Resting", "Spare", "MissingModule"}
	field := fields[h.IntN(len(fields))]
	switch field {
	case "Ready":
		n.Ready = on
	case "Cordoned":
		n.Cordoned = on
	case "Labels":
		n.Labels = pick(on, map[string]string{"edge": ""})
	case "TunnelEndpoints":
		n.TunnelEndpoints = pick(on, n.Addresses[:1])
	case "TunnelFailures":
		n.TunnelFailures = pick(on, model.TunnelFailures{{Why: "dropped"}})
	case "TunnelError":
		n.TunnelError = pick(on, "no ipip")
	case "PolicyBypass":
		n.PolicyBypass = pick(on, "no veth")
	case "NoRelay":
		n.NoRelay = pick(on, model.RelayUnknown)
	case "UnreachableGateways":
		n.UnreachableGateways = pick(on, []string{"10.87.255.1"})
	case "PodNetworks":
		n.PodNetworks = pick(on, []netip.Prefix{netip.MustParsePrefix("10.244." + n.Name[1:] + ".0/24")})
	case "Own":
		n.Own = pick(on, n.Addresses[:1])
	case "FailedVIPs":
		n.FailedVIPs = pick(on, []string{name})
	case "Sessions":
		n.Sessions = pick(on, []model.Peering{{Peer: "fabric", IPv4: true}})
	case "Resting":
		n.Resting = on
	case "Spare":
		n.Spare = on
	case "MissingModule":
		n.MissingModule = pick(on, model.MissingModule{Module: model.ModuleMaglev})
	}
	return "a node's " + field
}

func (h *history) changeThisNode() {
	switch h.IntN(6) {
	case 0:
		h.Resting = !h.Resting
	case 1:
		h.Reports = !h.Reports
	case 2:
		h.ProxyUsesIPVS = !h.ProxyUsesIPVS
	case 3:
		h.NoRelay = []model.RelayProblem{"", model.RelayUnknown}[h.IntN(2)]
	case 4:
		node := fmt.Sprint("n", 2+h.IntN(4))
		h.DeadNodes = map[string]string{node: node, "10.87.0." + node[1:]: node}
	case 5:
		h.PolicyBypass = []string{"", "no veth"}[h.IntN(2)]
	}
}

func pick[T any](on bool, value T) (zero T) {
	if on {
		return value
	}
	return zero
}

// TestPlannerWithAllSettings is TestPlannerReturnsTheSameResultsAsAFreshPlan with egress, port ranges, gateways, BGP, the relay,
// ServiceProxy and resting. It also compares each plan with one that sees all nodes, so that a forgotten input fails.
func TestPlannerWithAllSettings(t *testing.T) {
	for seed := range uint64(100) {
		h := newHistory(seed)
		h.DrainRound = 1
		var planner Planner
		for step := range 80 {
			change := h.wideChange()
			compare := func(what string, want, got any) {
				if diff := diffPlans(want, got); diff != "" {
					t.Fatalf("history %d, step %d (%s): %s (-want +got)\n%s", seed, step, change, what, diff)
				}
			}
			got := planner.Node(h.Snapshot)
			compare("stale plan", Node(h.Snapshot), got)
			snapshot := h.Snapshot
			snapshot.nodeIndex = indexNodes(h.Nodes)
			var candidates []*Candidacy
			for _, vip := range h.VIPs {
				in := inputsOf(&snapshot, vip, nil)
				all := in
				all.usesNodes = true
				compare("missing input", all.plan(snapshot), in.plan(snapshot))
				candidates = append(candidates, new(Candidates(vip, h.Nodes, h.Slices)))
			}
			compare("stale candidates", candidates, planner.Candidates(h.VIPs, h.Nodes, h.Slices))
			h.Previous = got.State.VIPs
		}
	}
}
