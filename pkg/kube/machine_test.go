package kube

import (
	"fmt"
	"net/netip"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/plan"
)

func TestOwnReadsAddressesFromSpeakerAndNode(t *testing.T) {
	node := &corev1.Node{Status: corev1.NodeStatus{Addresses: []corev1.NodeAddress{
		{Type: corev1.NodeHostName, Address: "n1"},
		{Type: corev1.NodeInternalIP, Address: "10.0.0.1"},
		{Type: corev1.NodeInternalIP, Address: "fd00::100"},
		{Type: corev1.NodeExternalIP, Address: "192.0.2.1"}, // translated on the way to it
	}}}
	for name, c := range map[string]struct {
		found []netip.Addr
		want  string
	}{
		"node without a speaker":                {nil, "[] [10.0.0.1 fd00::100 192.0.2.1]"},
		"kubelet reports a VIP as node address": {[]netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("172.17.0.1")}, "[10.0.0.1 172.17.0.1] [192.0.2.1]"},
	} {
		machine := Machine(node, plan.Machine{Own: c.found})
		if got := fmt.Sprint(machine.Own, machine.Named); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}
