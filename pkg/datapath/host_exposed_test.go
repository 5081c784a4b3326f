package datapath_test

import (
	"testing"
)

// A ConfigMap may expose a VIP, so that the node's own programs are reachable at the ports that have no frontend.
func TestKernelExposedVIPReachesOtherPrograms(t *testing.T) {
	n := buildHost(t)
	for _, vip := range vips {
		if name, _, err := n.client.AskBriefly("tcp", "", vip, 22); err == nil {
			t.Errorf("closed port 22 of %s: %s answers", vip, name)
		}
	}
	state := n.state()
	for _, vip := range state.VIPs {
		vip.Exposed = true
	}
	n.node.apply(state)
	for _, vip := range vips {
		if name, _, err := n.client.Ask("tcp", "", vip, 22); err != nil || name != "holder" {
			t.Errorf("exposed port 22 of %s: %q answers, %v", vip, name, err)
		}
		if name, _, err := n.client.Ask("tcp", "", vip, 80); err != nil || name == "holder" {
			t.Errorf("port 80 of %s, which has a frontend: %q answers, %v", vip, name, err)
		}
	}
}
