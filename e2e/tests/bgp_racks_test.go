package tests

import (
	"context"
	"fmt"
	"slices"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// rack is a router with its nodes.
type rack struct {
	router  *scenario.Router
	address v1alpha1.RouterAddress
	nodes   []string
}

// startRacks starts FRR on the lab's router and on the client, which takes the part of a second router. The BGPPeer
// fabric has both routers.
func startRacks(t *testing.T, s *scenario.Scenario) []rack {
	t.Helper()
	racks := []rack{{nodes: []string{"n1", "n2"}}, {nodes: []string{"n3"}}}
	hosts := []string{"router", "client"}
	for i, host := range hosts {
		racks[i].address = v1alpha1.RouterAddress(s.HostAddress(t, host, true).String())
	}
	s.CreateBGPPoolAndPeer(t, func(spec *v1alpha1.BGPPeerSpec) {
		spec.Addresses, spec.BFD = []v1alpha1.RouterAddress{racks[0].address, racks[1].address}, true
	})
	for i, host := range hosts {
		racks[i].router = s.StartRouterForTest(t, host, routerConfigForASN(t, routerASN+i))
	}
	return racks
}

// TestTwoRouters sends requests through both routers: from the host behind the first router, and from the second
// router itself.
func TestTwoRouters(t *testing.T) {
	s, ctx := connect(t)
	racks := startRacks(t, s)
	vips := webService(t, s, "racks", "n1", "n3")
	answer := func(t *testing.T, hops ...int) {
		t.Helper()
		for i, rack := range racks {
			must(t, rack.router.WaitForHops(withTimeout(ctx, t), hops[i], vips...))
			for _, addr := range vips {
				s.WaitForAnswer(t, []string{"far", "client"}[i], addr, 80)
			}
		}
	}

	t.Run("one of them dies", func(t *testing.T) {
		waitForSessions(t, s, "fabric", "6/6", "")
		answer(t, 3, 3)
		dropUnrouted(t, s, "client") // on a busy machine BFD may lose the living router, too
		link := func(ctx context.Context, state string) error {
			_, err := s.Output(ctx, "fabric", "ip", "link", "set", "lan-router", state)
			return err
		}
		t.Cleanup(func() { must(t, link(context.Background(), "up")) })
		retryOnStall(t, func() error {
			waitForBFD(t, s, "fabric", "6/6") // it comes up later than the sessions
			seen := probeFromHost(t, s, "client", vips, func(ctx context.Context) error {
				if err := link(ctx, "down"); err != nil {
					return err
				}
				waitForSessions(t, s, "fabric", "3/6", "BFD")
				return link(ctx, "up")
			})
			waitForSessions(t, s, "fabric", "6/6", "")
			answer(t, 3, 3)
			return checkNoLoss(seen)
		})
	})
	must(t, s.Fairlead.FairleadV1alpha1().BGPPeers().Delete(ctx, "fabric", metav1.DeleteOptions{}))

	t.Run("each of them has the nodes that a BGPPeer selects", func(t *testing.T) {
		for i, rack := range racks {
			name, asn := "rack-"+rack.router.Host, v1alpha1.ASN(routerASN+i)
			s.CreateBGPPeer(t, name, func(spec *v1alpha1.BGPPeerSpec) {
				spec.ASN, spec.Addresses = &asn, []v1alpha1.RouterAddress{rack.address}
				spec.NodeSelector = scenario.NodesNamed(rack.nodes...)
			})
			waitForSessions(t, s, name, fmt.Sprintf("%d/%[1]d", len(rack.nodes)), "")
		}
		answer(t, 2, 1)
	})

	t.Run("each of them is the default gateway of its nodes", func(t *testing.T) {
		soakOnly(t, "builds another network")
		for _, rack := range racks {
			rack.giveOwnSubnets(t, s)
		}
		s.CreateBGPPeer(t, "racks", func(spec *v1alpha1.BGPPeerSpec) { spec.BFD = true })
		waitForSessions(t, s, "racks", "3/3", "")
		answer(t, 2, 1)
		for _, rack := range racks {
			must(t, rack.router.WaitForBFD(withTimeout(ctx, t), len(rack.nodes)))
		}
	})
}

// separateScript gives a node addresses without a network, so that the node reaches all other hosts through its
// router. Its arguments are the addresses of the router and of the node.
const separateScript = `set -e
ip addr add $3/32 dev eth0
ip addr del $3/16 dev eth0
ip addr del $4/64 dev eth0
ip addr add $4/128 dev eth0 nodad
ip route add $1 dev eth0
ip route add $2 dev eth0
ip route replace default via $1
ip route replace default via $2`

// joinScript reverts separateScript. Its arguments are the addresses of the LAN's gateway, of the node and of the
// router.
const joinScript = `set -e
ip addr add $3/16 dev eth0
ip addr del $3/32 dev eth0
ip addr del $4/128 dev eth0
ip addr add $4/64 dev eth0 nodad
ip route replace default via $1
ip route replace default via $2
ip route del $5 dev eth0
ip route del $6 dev eth0`

// giveOwnSubnets gives each node a network of its own. The router is the default gateway of its nodes.
func (r rack) giveOwnSubnets(t *testing.T, s *scenario.Scenario) {
	t.Helper()
	pair := func(host string) []string {
		t.Helper()
		return []string{s.HostAddress(t, host, true).String(), s.HostAddress(t, host, false).String()}
	}
	run := func(ctx context.Context, host, script string, args ...string) {
		t.Helper()
		_, err := s.Output(ctx, host, append([]string{"sh", "-c", script, "sh"}, args...)...)
		must(t, err)
	}
	const forward = "sysctl -qw net.ipv4.ip_forward=$1 net.ipv6.conf.all.forwarding=$1"
	if r.router.Host == "client" {
		run(t.Context(), r.router.Host, forward, "1")
		t.Cleanup(func() { run(context.Background(), r.router.Host, forward, "0") })
	}
	router, gateway := pair(r.router.Host), pair("fabric")
	for _, node := range r.nodes {
		addresses := pair(node)
		run(t.Context(), node, separateScript, slices.Concat(router, addresses)...)
		t.Cleanup(func() {
			run(context.Background(), node, joinScript, slices.Concat(gateway, addresses, router)...)
		})
	}
}
