package tests

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
)

// ciliumSite is a site of two nodes beside a real Cilium.
type ciliumSite struct {
	*pluginSite
	settings model.Cilium
}

// The steps share their pods, because an emulated guest needs long to connect one. The last two change the cluster for good.
func TestCilium(t *testing.T) {
	s, ctx := connect(t)
	requirePlugin(t, s, cluster.Cilium)
	settings, err := kube.ReadCilium(ctx, s.Core)
	must(t, err)
	s.TemporaryPool(t, func(pool *v1alpha1.VIPPoolSpec) { pool.AllowServiceProxy = true })
	c := &ciliumSite{pluginSite: newPluginSite(t, s), settings: settings}
	c.vips[masqueradeService], c.vips[localService] = c.expose(t, masqueradeService), c.expose(t, localService, onlyLocalPods)
	if c.hasIPVS {
		c.vips[transparentService] = c.expose(t, transparentService, annotate(viprequest.AnnotationForwarding, string(v1alpha1.ForwardTransparent)))
	}
	c.moveTo(t, "n1")

	t.Run("all kinds of clients get answers", c.wantAllClientsServed)
	t.Run("source ranges hold", c.wantSourceRangesEnforced)
	t.Run("diagnosis and ejections are right under a policy", c.wantRightUnderPolicies)
	t.Run("a move keeps connections", c.wantMoveToKeepConnections)
	t.Run("a VIP has only its own ports", c.wantNoNodePortsAtVIPs)
	t.Run("a low VIP is not the node's address", c.wantLowVIPHarmless)
	if settings.HostRouting {
		t.Run("the advice for host routing causes no outage", c.wantAdviceHarmless)
	}
	t.Run("the holder loses power", func(t *testing.T) {
		c.moveTo(t, "n2")
		must(t, s.Fault(ctx, cluster.PowerOff, "n2"))
		served := c.vips[localService]
		if c.hasIPVS { // the service proxy would keep using the pod on the dead node
			served = c.allVIPs(masqueradeService, localService)
		}
		c.waitForAnswers(t, []string{"far"}, served...)
	})
}

func (c *ciliumSite) requireIPVS(t *testing.T) {
	t.Helper()
	if !c.hasIPVS {
		t.Skip("needs a kernel with ip_vs: run make test-cilium without --kernel host")
	}
}

func (c *ciliumSite) wantAllClientsServed(t *testing.T) {
	c.waitForAnswers(t, []string{"client", "far", "n1", "n2", sitePod("n1"), sitePod("n2")}, c.allVIPs(c.ways()...)...)
	c.waitForClientIP(t, localService)
	if !c.settings.HostRouting {
		c.waitForClientIP(t, transparentService)
	}
	for way, addresses := range c.vips {
		for _, addr := range addresses {
			c.transfer(t, way, addr)
		}
		waitForTest(t, "default/"+way, passes)
	}
}

// exposeAt creates a pool for some addresses, and a Service in it. The router sends the pool's packets to n1.
func (c *ciliumSite) exposeAt(t *testing.T, name string, change func(*v1alpha1.VIPPoolSpec), addresses ...string) []netip.Addr {
	t.Helper()
	c.NamedPool(t, name, func(pool *v1alpha1.VIPPool) {
		pool.Spec.AutoAssign = new(false)
		change(&pool.Spec)
	}, addresses...)
	vips := c.expose(t, name, annotate(viprequest.AnnotationPool, name))
	for _, vip := range vips {
		c.runOn(t, "router", fmt.Sprintf("ip route replace %s via %s", vip, c.HostAddress(t, "n1", vip.Is4())))
	}
	return vips
}

func onLAN(pool *v1alpha1.VIPPoolSpec) { pool.Interfaces = []string{"eth0"} }

// Cilium prefers the lowest private address of a device for NodePorts. It uses a veth only if that has a default route.
func (c *ciliumSite) wantNoNodePortsAtVIPs(t *testing.T) {
	c.runOn(t, "n1", "ip link add bare up type veth peer bare-peer; ip link set bare-peer up; ip route add default dev bare table 99")
	unnumbered := c.exposeAt(t, "unnumbered", func(pool *v1alpha1.VIPPoolSpec) {
		pool.Interfaces, pool.NodeSelector = []string{"bare"}, scenario.NodesNamed("n1")
	}, "10.85.0.10/32", "fd85::10/128")
	vips := slices.Concat(c.vips[masqueradeService], unnumbered)
	if c.hasIPVS {
		vips = append(vips, c.exposeAt(t, "routed", func(pool *v1alpha1.VIPPoolSpec) {
			pool.Announce, pool.Forwarding = []v1alpha1.Announcement{v1alpha1.AnnounceBGP}, v1alpha1.ForwardMasquerade
		}, "198.51.100.10/32", "fd51::10/128")...)
	}
	c.waitForAnswers(t, []string{"far"}, vips...)
	c.expectSilence(t, "far", c.nodePortsAt(t, masqueradeService, vips)...)
}

// Cilium prefers the lowest address of a device, and a public one, as the source of the connections that it forwards or masquerades.
func (c *ciliumSite) wantLowVIPHarmless(t *testing.T) {
	low := c.exposeAt(t, "low", onLAN, "10.86.0.10/32", "fd86::10/128")
	public := c.exposeAt(t, "public", onLAN, "240.0.0.10/32", "fd86::11/128")
	others := c.expose(t, "other", annotate(viprequest.AnnotationForwarding, string(v1alpha1.ForwardServiceProxy)))
	moving := &site{Scenario: c.Scenario, vips: map[string][]netip.Addr{"low": low, "public": public}}
	(&site{Scenario: c.Scenario, vips: map[string][]netip.Addr{"other": others}}).moveTo(t, "n1")
	moving.moveTo(t, "n1")
	c.waitForAnswers(t, []string{"far", "n1", sitePod("n1")}, slices.Concat(low, public)...)

	for _, vip := range others {
		isNoVIP := func(source netip.Addr) bool { return !slices.Contains(slices.Concat(low, public), source) }
		c.waitForSource(withTimeout(t.Context(), t), t, vip, isNoVIP)
	}
	c.keepConnections(t, others, func() { moving.moveTo(t, "n2") })
}

func (c *ciliumSite) wantMoveToKeepConnections(t *testing.T) {
	c.requireIPVS(t)
	kept := c.allVIPs(masqueradeService, transparentService)
	if !c.settings.HostRouting {
		kept = c.allVIPs(c.ways()...)
	}
	c.waitForAnswers(t, []string{"far"}, kept...)
	c.keepConnections(t, kept, func() {
		c.moveTo(t, "n2")
		c.waitForAnswers(t, []string{"far"}, kept...)
	})
}

func (c *ciliumSite) wantRightUnderPolicies(t *testing.T) {
	c.requireIPVS(t)
	vip := c.vips[masqueradeService][0]
	url, remote := scenario.URL(vip, 80), sitePod("n2")
	t.Run("a policy denies the clients", func(t *testing.T) {
		c.allowOnlyNetworks(t, "192.0.2.0/24")
		wantServed(t, c.Scenario, "far", servedBy{url: nil})
		waitForTest(t, "default/"+masqueradeService, fails, brokenStep("backend", "PolicyMayDrop", "NetworkPolicy site", "fromEntities"))
	})

	// The manual's policies: an ipBlock for the clients, and with native routing the nodes, too.
	c.allowOnlyNetworks(t, "0.0.0.0/0", "::/0")
	if c.settings.HostRouting {
		const nodes = `{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: nodes},
  spec: {endpointSelector: {matchLabels: {app: site}}, ingress: [{fromEntities: [host, remote-node]}]}}`
		must(t, c.Exec(t.Context(), "control-plane", cluster.Stdio{In: strings.NewReader(nodes)}, "kubectl", "apply", "-f", "-"))
		defer c.runOn(t, "control-plane", "kubectl delete ciliumnetworkpolicy nodes")
	}
	wantServed(t, c.Scenario, "far", servedBy{url: c.podsBehind(masqueradeService, "n1")})
	waitForTest(t, "default/"+masqueradeService, passes)

	c.runOn(t, remote, `nft 'table inet broken { chain in { type filter hook input priority 0; tcp dport 8080 drop; }; }'`)
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error { // Only an ejection lets so many requests in a row succeed.
		_, _, err := sendRequests(ctx, c.Scenario, "far", vip, 24)
		return err
	}))
	c.runOn(t, remote, "nft delete table inet broken")
	wantServed(t, c.Scenario, "far", servedBy{url: c.podsBehind(masqueradeService, "n1")})
}

// Helm changes only the ConfigMap.
func (c *ciliumSite) wantAdviceHarmless(t *testing.T) {
	c.requireIPVS(t)
	const patch = `{"data": {"enable-host-legacy-routing": "true"}}`
	_, err := c.Core.CoreV1().ConfigMaps(metav1.NamespaceSystem).Patch(t.Context(), "cilium-config", types.MergePatchType, []byte(patch), metav1.PatchOptions{})
	must(t, err)
	must(t, c.Fault(t.Context(), cluster.StopSpeaker, "n1"))
	must(t, c.Fault(t.Context(), cluster.StartSpeaker, "n1"))
	for _, node := range c.nodes {
		c.waitForHeartbeat(t, node, "CiliumNeedsRestart")
	}
	late := c.expose(t, "late", onlyLocalPods)
	c.waitForAnswers(t, []string{"far"}, append(c.allVIPs(c.ways()...), late...)...)

	// In an emulator, each agent needs minutes to start and to load its programs.
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	for _, node := range c.nodes {
		must(t, c.Fault(ctx, cluster.RestartCilium, node))
	}
	for _, vip := range c.allVIPs(transparentService, localService) {
		far := c.HostAddress(t, "far", vip.Is4())
		c.waitForSource(ctx, t, vip, func(source netip.Addr) bool { return source == far })
	}
}

func (c *ciliumSite) waitForHeartbeat(t *testing.T, node, text string) {
	t.Helper()
	must(t, scenario.Until(withTimeout(t.Context(), t), func() error {
		lease, err := c.Heartbeat(t.Context(), node)
		if err == nil && !strings.Contains(fmt.Sprint(lease.Annotations), text) {
			err = fmt.Errorf("the heartbeat of %s does not have %s: %v", node, text, lease.Annotations)
		}
		return err
	}))
}
