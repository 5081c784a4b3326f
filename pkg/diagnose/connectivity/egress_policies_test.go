package connectivity

import (
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/pkg/model"
)

var (
	appIP  = netip.MustParseAddr("10.2.0.7")
	toPods = networkingv1.NetworkPolicyPeer{PodSelector: labelSelector("app", "web")}
	toVIP  = networkingv1.NetworkPolicyPeer{IPBlock: &networkingv1.IPBlock{CIDR: testVIP + "/32"}}
)

// addEgressPolicy adds a policy for the pod app-1 on node n1.
func (s *fixture) addEgressPolicy(name string, rule networkingv1.NetworkPolicyEgressRule) {
	s.addPolicy(name, networkingv1.NetworkPolicySpec{
		PodSelector: *labelSelector("app", "app"), PolicyTypes: []networkingv1.PolicyType{"Egress"},
		Egress: []networkingv1.NetworkPolicyEgressRule{rule},
	})
	service := s.Services["shop/web"]
	service.Object.Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IPMode: new(corev1.LoadBalancerIPModeProxy)}}
	service.ClientPods = map[string][]ClientPod{
		"shop/" + name: {{Name: "app-1", Node: "n1", Labels: map[string]string{"app": "app"}, Addrs: []netip.Addr{appIP}}},
	}
	s.Services["shop/web"] = service
}

func egressRuleTo(peers ...networkingv1.NetworkPolicyPeer) networkingv1.NetworkPolicyEgressRule {
	return networkingv1.NetworkPolicyEgressRule{To: peers}
}

// dropClient lets node n1 drop the packets of a real client of the VIP on their way to a server.
func (s *fixture) dropClient(client netip.Addr, server netip.AddrPort) {
	s.port.DroppedClients = append(s.port.DroppedClients, TracedFlow{Stage: model.StageDropped, Server: server, Client: client, Rule: denying})
}

func TestAnEgressPolicyIsBrokenOnlyWithADrop(t *testing.T) {
	judgeAll(t, map[string]judgeCase{
		"for the pods, which may be reached by the cluster IP": {func(s *fixture) { s.addEgressPolicy("app", egressRuleTo(toPods)) },
			"untried from pods", "NetworkPolicy shop/app"},
		"for the pods, and a drop": {func(s *fixture) { s.addEgressPolicy("app", egressRuleTo(toPods)); s.dropClient(appIP, vipPort) },
			"broken from pods", "EgressPolicyDrops & not to the VIP & pod app-1"},
		"for the pods, and a drop of another client": {func(s *fixture) { s.addEgressPolicy("app", egressRuleTo(toPods)); s.dropClient(farIP, vipPort) },
			"warning firewall, untried from pods", "203.0.113.9"},
		"for the VIP": {func(s *fixture) { s.addEgressPolicy("app", egressRuleTo(toVIP)) }, "warning from pods", "EgressPolicyMayDrop"},
		"for the VIP, and a drop after DNAT": {func(s *fixture) { s.addEgressPolicy("app", egressRuleTo(toVIP)); s.dropClient(appIP, web2) },
			"broken from pods", "EgressPolicyDrops & not to the pods"},
		"for the VIP, without the right to list pods": {func(s *fixture) {
			s.addEgressPolicy("app", egressRuleTo(toVIP))
			clear(s.Services["shop/web"].ClientPods)
			s.dropClient(appIP, web2)
		}, "warning firewall, warning from pods", "10.2.0.7 to pod web-2"},
		"for the VIP, and no pod runs": {func(s *fixture) {
			s.addEgressPolicy("app", egressRuleTo(toVIP))
			s.Services["shop/web"].ClientPods["shop/app"] = nil
		}, "", ""},
		"for the internet": {func(s *fixture) {
			s.addEgressPolicy("app", egressRuleTo(networkingv1.NetworkPolicyPeer{IPBlock: &networkingv1.IPBlock{CIDR: "0.0.0.0/0", Except: []string{"10.0.0.0/8"}}}))
		}, "untried from pods", ""},
		"for both": {func(s *fixture) { s.addEgressPolicy("app", egressRuleTo(toPods, toVIP)) }, "", ""},
		"for both in two policies": {func(s *fixture) {
			s.addEgressPolicy("a", egressRuleTo(toPods))
			s.addEgressPolicy("b", egressRuleTo(toVIP))
		}, "", ""},
		"for another port of the VIP": {func(s *fixture) {
			rule := egressRuleTo(toVIP)
			rule.Ports = []networkingv1.NetworkPolicyPort{{Port: new(intstr.FromInt32(53))}}
			s.addEgressPolicy("app", rule)
		}, "", ""},
		"it does not explain why the caller fails": {func(s *fixture) {
			s.addEgressPolicy("app", egressRuleTo(toPods))
			s.dropClient(appIP, vipPort)
			s.setNoAnswer()
		}, "broken this machine, broken from pods", ""},
	})
}
