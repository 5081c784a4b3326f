package tests

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/pkg/announce/bgp"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// TestRoutersForgetARebootingNodeSoon stops a speaker that has no pod, and so cannot tell whether its node
// goes on.
func TestRoutersForgetARebootingNodeSoon(t *testing.T) {
	soakOnly(t, "waits for a router to forget routes")
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.CreateBGPPoolAndPeer(t, func(spec *v1alpha1.BGPPeerSpec) { spec.BFD, spec.HoldSeconds = true, 6 })
	router := s.StartRouterForTest(t, "router", unfilteredRouter(anyNode, "neighbor nodes bfd"))
	shared, local := webService(t, s, "shared", "n1"), webServiceWith(t, s, "own", onlyLocalPods, "n1", "n3")
	must(t, router.WaitForHops(withTimeout(ctx, t), 3, shared...))
	must(t, router.WaitForHops(withTimeout(ctx, t), 2, local...))
	must(t, router.WaitForBFD(withTimeout(ctx, t), 3))

	must(t, s.Fault(withTimeout(ctx, t), cluster.OrphanSpeaker, "n3"))
	t.Cleanup(func() { must(t, s.Fault(withTimeout(context.Background(), t), cluster.StartSpeaker, "n3")) })
	soon, cancel := context.WithTimeout(ctx, bgp.RestartTime-5*time.Second)
	defer cancel()
	must(t, router.WaitForHops(soon, 2, shared...))
	must(t, router.WaitForHops(soon, 1, local...))
}

// TestALinkLocalRouterAndItsBFD has a router without BFD at first, and a node with a BFD program at last.
func TestALinkLocalRouterAndItsBFD(t *testing.T) {
	soakOnly(t, "starts a router again and again")
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	linkLocal := func(host string) string {
		out, err := s.Output(ctx, host, "sh", "-c", "ip -6 -o address show dev eth0 scope link | grep -o 'fe80[^/]*'")
		must(t, err)
		return strings.TrimSpace(out)
	}
	var neighbours []string
	for _, node := range []string{"n1", "n2", "n3"} {
		neighbour := "neighbor " + linkLocal(node)
		neighbours = append(neighbours, neighbour+" peer-group nodes", neighbour+" interface eth0")
	}
	router := s.StartRouterForTest(t, "router", unfilteredRouter(neighbours...))
	s.CreateBGPPoolAndPeer(t, func(spec *v1alpha1.BGPPeerSpec) {
		spec.Addresses, spec.BFD = []v1alpha1.RouterAddress{v1alpha1.RouterAddress(linkLocal("router") + "%eth0")}, true
	})
	addresses := webService(t, s, "link", "n1")
	must(t, router.WaitForHops(withTimeout(ctx, t), 3, addresses...))
	for _, addr := range addresses {
		s.WaitForAnswer(t, "far", addr, 80)
	}
	waitForSessions(t, s, "fabric", "3/3", "BFD")
	s.StartRouterForTest(t, "n2", "")
	waitForSessions(t, s, "fabric", "3/3", "program")
	waitForOutput(t, s, "n2", "ss -Hlunp 'sport = 3784' | grep -vc bfdd", "0")
}
