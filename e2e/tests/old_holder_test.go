package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

// oldHolderSite has a Service with the default forwarding mode on n1, whose pod is on n3.
func oldHolderSite(t *testing.T, want wantedOutcome) *publisherSite {
	n := newPublisherSite(t)
	if n.isIsolated() {
		t.Skip("an isolated datapath does not finish connections: run make test-lab NAME=e2e")
	}
	n.addPods("news", "n3")
	n.addPublishers("news-1")
	n.createService("finished", want, n.TemporaryPool(t))
	n.moveAllTo("n1")
	n.awaitNoHandover()
	return n
}

var outsideHosts = []string{"client", "far"}

// runOn runs a script on a node, and another one at the end of the test.
func (n *publisherSite) runOn(node, script, undo string) {
	_, err := n.Output(n.t.Context(), node, "sh", "-ec", script)
	must(n.t, err)
	n.t.Cleanup(func() {
		_, err := n.Output(withTimeout(context.Background(), n.t), node, "sh", "-ec", undo)
		must(n.t, err)
	})
}

// awaitNoHandover waits until each VIP has one holder, and no kernel has a rule, route or IPVS service of a handover.
func (n *publisherSite) awaitNoHandover() {
	const list = `nft list table inet fairlead | grep "chain kept-input"; ipvsadm -Ln | grep -A1 "^FWM.* rr" | grep Route
		for family in -4 -6; do ip $family rule; ip $family route show table all; done | grep -E "(lookup|table) (7480|76[0-6][0-9])"; true`
	ctx := withTimeout(n.t.Context(), n.t)
	for _, addr := range n.addresses() {
		must(n.t, scenario.Until(ctx, func() error { return n.CheckOneHolder(ctx, addr) }))
	}
	for _, node := range []string{"n1", "n2", "n3"} {
		must(n.t, scenario.Until(ctx, func() error {
			left, err := n.Output(ctx, node, "sh", "-c", list)
			if strings.TrimSpace(left) != "" {
				return fmt.Errorf("%s still has:\n%s", node, left)
			}
			return err
		}))
	}
}

func (n *publisherSite) awaitOldHolder(node string) {
	waitForWhy(n.t, "default/finished", "the old holder "+node, func(a explain.Answer) bool {
		return len(a.OldHolders) > 0 && a.OldHolders[0].Node == node && n.CheckOneHolder(n.t.Context(), netip.MustParseAddr(a.Address)) == nil
	})
}

func (n *publisherSite) awaitHandoverEnded(text string) {
	for _, addr := range n.addresses() {
		waitForEvent(n.t, n.Scenario, "VIP", viprequest.VIPName(addr), v1alpha1.VIPReasonHandoverEnded, text)
	}
}

// masqueradeOn imitates firewalld with --add-masquerade, for the packets to the site's VIPs.
func (n *publisherSite) masqueradeOn(node string) {
	var rules []string
	for _, addr := range n.addresses() {
		family := "ip"
		if addr.Is6() {
			family = "ip6"
		}
		rules = append(rules, fmt.Sprintf("oifname != lo %s daddr %s masquerade;", family, addr))
	}
	const table = `nft 'table inet hide { chain post { type nat hook postrouting priority 110; %s }; }'`
	n.runOn(node, fmt.Sprintf(table, strings.Join(rules, " ")), "nft delete table inet hide")
}

// The VIPs move twice without a pause, so the node in the middle has not yet seen the idle connections. Both new holders have
// a firewall that masquerades.
func TestTheOldHolderFinishesConnections(t *testing.T) {
	n := oldHolderSite(t, staysOpen)
	for _, node := range []string{"n2", "n3"} {
		n.masqueradeOn(node)
	}
	ctx := withTimeout(t.Context(), t)
	retryOnStall(t, func() error {
		n.moveAllTo("n1")
		n.awaitNoHandover()
		defer n.publish[0]() // the server notices that the clients have gone
		return n.runWithIdleClients(outsideHosts, func() {
			for _, addr := range n.addresses() {
				must(t, n.MoveTo(ctx, addr, "n2"))
				_, err := n.Holder(ctx, addr, "n1")
				must(t, errors.Join(err, n.MoveTo(ctx, addr, "n3")))
			}
			n.moveAllTo("n3")
			n.awaitOldHolder("n1")
			for _, node := range []string{"n1", "n3"} {
				must(t, n.Fault(ctx, cluster.StopSpeaker, node))
				must(t, n.Fault(ctx, cluster.StartSpeaker, node))
				must(t, scenario.Until(ctx, func() error { return n.CheckHeartbeat(ctx, node) }))
			}
			// The new holder must learn the connections again from the replies.
			_, err := n.Output(ctx, "n3", "sh", "-ec", "for f in ipv4 ipv6; do conntrack -D -f $f --mark 0x1000/0x1000; done")
			must(t, err)
		})
	})
	n.awaitNoHandover()
}

// dropPassed runs on the old holder, and imitates a switch that lets a node send only from its own addresses.
const dropPassed = `nft 'table inet guard { chain pre { type filter hook prerouting priority -500; ip ttl 23 drop; ip6 hoplimit 23 drop; }; }'`

func TestClientsGetAResetIfPassedPacketsAreLost(t *testing.T) {
	n := oldHolderSite(t, isReset)
	n.runOn("n1", dropPassed, "nft delete table inet guard")
	must(t, n.runWithIdleClients(outsideHosts, func() {
		n.moveAllTo("n2")
		// Until the new holder gives up, the old holder still delivers the server's messages.
		n.awaitHandoverEnded("connections from before the move from node n1")
	}))
}

// The conntrack of the new holder forgets a connection whose first packet that node drops itself.
func TestClientsGetAResetIfTheNewHolderDropsPassedPackets(t *testing.T) {
	n := oldHolderSite(t, isReset)
	n.runOn("n2", strings.Replace(dropPassed, "prerouting priority -500", "output priority 0", 1), "nft delete table inet guard")
	must(t, n.runWithIdleClients(outsideHosts, func() {
		n.moveAllTo("n2")
		// The old holder's second tickles tell the new holder about the clients.
		must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
			_, err := n.Output(t.Context(), "n2", "sh", "-c", "nft list set inet fairlead orphans4 | grep elements")
			return err
		}))
	}))
}

func TestClientsGetAResetWhenTheOldHolderStopsAnswering(t *testing.T) {
	n := oldHolderSite(t, isReset)
	must(t, n.runWithIdleClients(outsideHosts, func() {
		n.moveAllTo("n2")
		n.awaitOldHolder("n1")
		n.runOn("n1", dropPassed, "nft delete table inet guard")
		n.awaitHandoverEnded(fmt.Sprintf("node n2 reset %d connections from before the move from node n1", len(outsideHosts)*subscribersEach))
	}))
}

func TestClientsGetAResetIfTheOldHolderCannotReachTheirPod(t *testing.T) {
	n := oldHolderSite(t, isReset)
	const routes = "ip route %[1]s blackhole 10.244.3.0/25; ip route %[1]s blackhole fd00:244:0:3::/65"
	must(t, n.runWithIdleClients(outsideHosts, func() {
		n.runOn("n1", fmt.Sprintf(routes, "add"), fmt.Sprintf(routes, "delete"))
		n.moveAllTo("n2")
		n.awaitHandoverEnded("because that node cannot reach their backends")
	}))
}

func TestClientsGetAResetIfThePortGetsARelay(t *testing.T) {
	n := oldHolderSite(t, isReset)
	must(t, n.runWithIdleClients(outsideHosts, func() {
		n.moveAllTo("n2")
		n.awaitOldHolder("n1")
		patchService(t, n.Scenario, "finished", fmt.Sprintf(`{"metadata": {"annotations": {%q: "v2"}}}`, viprequest.AnnotationProxyProtocol))
		n.awaitHandoverEnded("connections from before the move from node n1")
	}))
}

func TestANodeWithStrictConntrackResetsMovedConnections(t *testing.T) {
	n := oldHolderSite(t, isReset)
	// A speaker reads the sysctl at each resync, and when an interface changes.
	const set = "sysctl -w net.netfilter.nf_conntrack_tcp_loose=%d; ip link add reread type dummy; ip link delete reread"
	n.runOn("n2", fmt.Sprintf(set, 0), fmt.Sprintf(set, 1))
	must(t, scenario.Until(t.Context(), func() error {
		_, err := n.Output(t.Context(), "n2", "nft", "list", "chain", "inet", "fairlead", "strict-input")
		return err
	}))
	must(t, n.runWithIdleClients(outsideHosts, func() { n.moveAllTo("n2") }))
}
