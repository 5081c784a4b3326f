package host_test

import (
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

// A ConfigMap may map an address to nothing but the programs of the node.
func TestKernelExposedVIPReachesOtherPrograms(t *testing.T) {
	n := build(t)
	for _, vip := range vips {
		if name, _, err := n.client.AskBriefly("tcp", "", vip, 22); err == nil {
			t.Errorf("closed port 22 of %s: %s answers", vip, name)
		}
	}
	from := n.state
	n.state.VIPs = model.Serving(n.servers...)
	for _, vip := range n.state.VIPs {
		vip.Exposed = true
	}
	n.director.Do(func() error { return n.table.Apply(t.Context(), from, n.state) })
	for _, vip := range vips {
		if name, _, err := n.client.Ask("tcp", "", vip, 22); err != nil || name != "director" {
			t.Errorf("exposed port 22 of %s: %q answers, %v", vip, name, err)
		}
		if name, _, err := n.client.Ask("tcp", "", vip, 80); err != nil || name == "director" {
			t.Errorf("port 80 of %s, which has a frontend: %q answers, %v", vip, name, err)
		}
	}
}
