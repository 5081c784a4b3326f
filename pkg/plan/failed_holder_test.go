package plan

import (
	"fmt"
	"strings"
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// failoverFromN1 is the view of n2, which has taken the VIP from n1. The pods are on n1 and n3.
func failoverFromN1(forwarding v1alpha1.Forwarding, holder FailedHolder) Snapshot {
	snapshot, pods := drainOfN1(), []endpoint{{address: "10.244.1.2", node: "n1"}, {address: "10.244.3.2", node: "n3"}}
	port := int32(8080)
	if forwarding == v1alpha1.ForwardDirect {
		pods, port = []endpoint{{address: "10.87.0.1", node: "n1"}, {address: "10.87.0.3", node: "n3"}}, 80
	}
	snapshot.VIPs[0].Spec.Frontends[0].Forwarding = forwarding
	snapshot.Slices = func(types.NamespacedName) []*discoveryv1.EndpointSlice {
		return []*discoveryv1.EndpointSlice{endpointSlice(discoveryv1.AddressTypeIPv4, "http", port, pods...)}
	}
	holder.Node = "n1"
	snapshot.FailedHolders = map[string]FailedHolder{"10.87.2.10": holder}
	return snapshot
}

// weightsByService prints the weights in each IPVS service of a VIP with one port.
func weightsByService(vip *model.VIP) string {
	var parts []string
	for _, kind := range []struct {
		name string
		is   func(model.Mark) bool
	}{{"plain", func(m model.Mark) bool { return m == 0 }}, {"outside", model.Mark.IsOutside}, {"SYNs", model.Mark.IsForSYNs}} {
		if service, found := vip.MarkedService(vip.VirtualServices[0].ByAddress(), kind.is); found {
			parts = append(parts, fmt.Sprint(kind.name, " ", model.Map(service.Backends, func(b model.Backend) uint16 { return b.Weight })))
		}
	}
	if len(vip.DivertedSYNs) > 0 {
		parts = append(parts, "diverted")
	}
	return strings.Join(parts, ", ")
}

func TestTheBackendsOfAFailedHolder(t *testing.T) {
	const transparent, direct, masquerade = v1alpha1.ForwardTransparent, v1alpha1.ForwardDirect, v1alpha1.ForwardMasquerade
	silent, lost := FailedHolder{IsSilent: true}, FailedHolder{IsSilent: true, IsOverdue: true}
	alive := func(*Snapshot) {}
	dead := func(s *Snapshot) { s.DeadNodes = map[string]string{"n1": "n1"} }
	deadAndDiverted := func(s *Snapshot) {
		dead(s)
		s.KeepsSYNService = func(model.Frontend) bool { return true }
	}
	deadOnStandby := func(s *Snapshot) {
		dead(s)
		s.Held, s.Arriving = nil, nil
	}
	for name, test := range map[string]struct {
		forwarding v1alpha1.Forwarding
		holder     FailedHolder
		change     func(*Snapshot)
		want       string
	}{
		"the takeover changes nothing":         {transparent, FailedHolder{}, alive, "plain [1 1], outside [1 1]"},
		"a silent node gets no SYNs":           {transparent, silent, alive, "plain [1 1], outside [1 1], SYNs [0 1], diverted"},
		"a dead node keeps its connections":    {transparent, silent, dead, "plain [0 1], outside [1 1], SYNs [0 1], diverted"},
		"its speaker returns before its pings": {transparent, FailedHolder{}, dead, "plain [0 1], outside [1 1], SYNs [0 1], diverted"},
		"a lost node loses them":               {transparent, lost, deadAndDiverted, "plain [1], outside [1], SYNs [0 1], diverted"},
		"also if they have not waited":         {transparent, lost, dead, "plain [1], outside [1]"},
		"only its speaker is lost":             {transparent, lost, alive, "plain [1 1], outside [1 1]"},
		"DSR keeps them":                       {direct, FailedHolder{}, func(s *Snapshot) { s.Nodes[0].Revoked = true }, "plain [1 1], SYNs [0 1], diverted"},
		"DSR loses them":                       {direct, lost, deadAndDiverted, "plain [1], SYNs [0 1], diverted"},
		"the handover has those of Masquerade": {masquerade, lost, dead, "plain [0 1]"},
		"its speaker responds, but it is dead": {transparent, FailedHolder{IsOverdue: true}, deadAndDiverted, "plain [1], outside [1], SYNs [0 1], diverted"},
		"it has returned, but is still revoked": {direct, FailedHolder{IsOverdue: true}, func(s *Snapshot) {
			s.Nodes[0].Revoked = true
			s.KeepsSYNService = func(model.Frontend) bool { return true }
		}, "plain [1 1], SYNs [0 1], diverted"},
		"sh would move the other connections": {direct, lost, func(s *Snapshot) {
			deadAndDiverted(s)
			s.VIPs[0].Spec.Frontends[0].Scheduler = "sh"
		}, "plain [0 1], SYNs [0 1]"},
		"a standby prepares the takeover": {transparent, FailedHolder{}, deadOnStandby, "plain [0 1], outside [1 1], SYNs [0 1], diverted"},
		"a standby's pods avoid the node": {direct, FailedHolder{}, deadOnStandby, "plain [0 1]"},
		"routers send to a standby": {transparent, FailedHolder{}, func(s *Snapshot) {
			s.Routed = s.Held
			deadOnStandby(s)
		}, "plain [0 1], outside [0 1]"},
		"no other backend works": {transparent, silent, func(s *Snapshot) { s.DeadNodes = map[string]string{"n3": "n3"} },
			"plain [1 0], outside [1 0]"},
	} {
		snapshot := failoverFromN1(test.forwarding, test.holder)
		test.change(&snapshot)
		if got := weightsByService(Node(snapshot).State.VIPs[0]); got != test.want {
			t.Errorf("%s: %s, want %s", name, got, test.want)
		}
	}
}
