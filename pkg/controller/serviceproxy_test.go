package controller

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

func TestOnePortWithProxyProtocolKeepsAllPortsFromTheServiceProxy(t *testing.T) {
	svc := &corev1.Service{}
	svc.Namespace, svc.Name = "shop", "web"
	own := v1alpha1.ServiceReference{Namespace: "shop", Name: "web"}
	frontends := []v1alpha1.Frontend{
		{Service: own, Port: 53, Protocol: corev1.ProtocolUDP, Forwarding: v1alpha1.ForwardServiceProxy},
		{Service: own, Port: 80, Protocol: corev1.ProtocolTCP, Forwarding: v1alpha1.ForwardServiceProxy},
	}
	frontends[1].ProxyProtocol = v1alpha1.ProxyV2
	problems := applyServiceProxyForwarding(vipContribution{requester: ipam.Service(serviceKey(svc))}, frontends, false)
	if len(problems) != 1 || !strings.Contains(problems[0], "PROXY protocol") {
		t.Errorf("problems %q, want one about the header", problems)
	}
	if mode := ipModeForServiceAddress(svc, &v1alpha1.VIP{Spec: v1alpha1.VIPSpec{Frontends: frontends}}); mode != corev1.LoadBalancerIPModeProxy {
		t.Errorf("ipMode is %s with frontends %+v", mode, frontends)
	}
}
