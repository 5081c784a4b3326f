package tests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model"
)

// bgpService is the Service of a calicoSite that all nodes announce by BGP.
const bgpService = "bgp"

// visitors are pods that are only clients, on the first holder and on a standby.
var visitors = []string{"visitor-n1", "visitor-n2"}

// calicoSite is a site beside a real Calico.
type calicoSite struct {
	*pluginSite
	router  *scenario.Router
	hasEBPF bool
	// delegates is true if default settings must give way to the forwarding mode ServiceProxy.
	delegates bool
	// nodeAddresses are the addresses that Calico had for the nodes before there was a VIP.
	nodeAddresses []netip.Addr
}

// The steps share their pods and Services. Each leaves the VIPs on n1.
func TestCalico(t *testing.T) {
	s, _ := connect(t)
	requirePlugin(t, s, cluster.Calico)
	c := newCalicoSite(t, s)

	t.Run("all kinds of clients get answers", c.wantAllClientsServed)
	t.Run("large transfers pass", func(t *testing.T) {
		for _, way := range c.ways() {
			for _, vip := range c.vips[way] {
				c.transfer(t, way, vip)
			}
		}
	})
	t.Run("status and test pass", c.wantHealthyDiagnosis)
	t.Run("source ranges hold", c.wantSourceRangesEnforced)
	t.Run("a VIP has only its own ports", c.wantNoNodePortsAtVIPs)
	t.Run("a policy admits one client", c.wantOnlyOneClientAdmitted)
	t.Run("a policy admits the nodes, too", c.wantNodesAdmitted)
	t.Run("VIPs move, and Calico restarts", c.wantMoveAndRestartHarmless)
	if t.Run("the holder loses power", c.wantFailover) {
		t.Run("the node boots", c.wantBootHarmless)
		t.Run("all clients get answers after the boot", c.wantAllClientsServed)
		t.Run("a policy admits one client after the boot", c.wantOnlyOneClientAdmitted)
	}
	if c.hasEBPF {
		t.Run("status fails for a Service that needs IPVS", c.wantOpenNodePortsReported)
	}
}

func newCalicoSite(t *testing.T, s *scenario.Scenario) *calicoSite {
	t.Helper()
	c := &calicoSite{pluginSite: newPluginSite(t, s)}
	c.nodeAddresses = c.calicoAddresses(t)
	c.hasEBPF = c.succeedsOn(t, "n1", "test -e /sys/class/net/bpfin.cali")
	c.delegates = !c.hasIPVS || c.hasEBPF || c.kubeProxyDeletesIPVSServices(t)
	for _, name := range visitors {
		_, err := s.AddPod(t.Context(), cluster.Pod{Name: name, Node: strings.TrimPrefix(name, "visitor-"), Listen: []string{"http:8080"}})
		must(t, err)
	}

	c.addBGPPool(t)
	lan := annotate(viprequest.AnnotationPool, s.TemporaryPool(t))
	c.vips[masqueradeService] = c.expose(t, masqueradeService, c.withDatagrams(9001), lan)
	c.vips[localService] = c.expose(t, localService, c.withDatagrams(9002), lan, onlyLocalPods)
	c.vips[bgpService] = c.expose(t, bgpService, c.withDatagrams(9003), annotate(viprequest.AnnotationPool, "edge"))
	if c.delegates {
		c.waitForServiceProxy(t)
	} else {
		c.vips[transparentService] = c.expose(t, transparentService, c.withDatagrams(9001), lan,
			annotate(viprequest.AnnotationForwarding, string(v1alpha1.ForwardTransparent)))
	}

	c.gatherOn(t, "n1")
	must(t, c.router.WaitForHops(withTimeout(t.Context(), t), len(c.nodes), c.vips[bgpService]...))
	return c
}

// withDatagrams adds the port 9001/UDP to a Service. With eBPF it leads to ownTarget, because Calico loses a pod's datagram,
// even at a cluster IP, if the pod has just used the source port for another Service with the same target.
func (c *calicoSite) withDatagrams(ownTarget int32) func(*corev1.Service) {
	port := corev1.ServicePort{Name: "datagrams", Protocol: corev1.ProtocolUDP, Port: 9001}
	if c.hasEBPF {
		port.TargetPort = intstr.FromInt32(ownTarget)
	}
	return func(service *corev1.Service) { service.Spec.Ports = append(service.Spec.Ports, port) }
}

// kubeProxyDeletesIPVSServices reports whether kube-proxy runs in ipvs mode, without the settings of docs/operate/firewalls.md.
func (c *calicoSite) kubeProxyDeletesIPVSServices(t *testing.T) bool {
	t.Helper()
	processes, err := c.Processes(t.Context())
	must(t, err)
	i := slices.IndexFunc(processes, func(p cluster.Process) bool { return p.Name == "kube-proxy-n1" })
	const script = "test -e /sys/class/net/kube-ipvs0 && ! grep -q ipvs-exclude-cidrs /proc/%d/cmdline"
	return i >= 0 && c.succeedsOn(t, "n1", fmt.Sprintf(script, processes[i].PID))
}

// addBGPPool creates the pool edge, and starts the router. The client on the LAN reaches the pool through the router, too.
func (c *calicoSite) addBGPPool(t *testing.T) {
	t.Helper()
	c.CreateBGPPoolAndPeer(t, nil)
	if c.delegates { // the default of a BGP pool is Transparent, which keeps the client's IP and so does not give way
		must(t, c.ChangePool(t.Context(), "edge", byServiceProxy))
	}
	c.router = c.StartRouterForTest(t, "router", routerConfig(t))

	// A redirect would send all connections to one node.
	c.runOn(t, "client", "sysctl -qw net.ipv4.conf.all.accept_redirects=0 net.ipv4.conf.eth0.accept_redirects=0 net.ipv6.conf.eth0.accept_redirects=0")
	for _, pool := range []string{"198.51.100.0/24", "fd51::/64"}[:familyCount(t, c.Scenario)] {
		c.runOn(t, "client", fmt.Sprintf("ip route add %s via %s", pool, c.HostAddress(t, "router", netip.MustParsePrefix(pool).Addr().Is4())))
	}
}

// waitForServiceProxy waits until the service proxy balances all Services. Beside kube-proxy in ipvs mode that takes several
// of its syncs, and each new Service causes one.
func (c *calicoSite) waitForServiceProxy(t *testing.T) {
	t.Helper()
	ctx, syncs := withTimeout(t.Context(), t), 0
	for way, vips := range c.vips {
		must(t, scenario.Until(ctx, func() error {
			attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
			defer cancel()
			_, err := c.AddressesIn(attempt, corev1.LoadBalancerIPModeVIP, way, len(vips))
			if err == nil {
				return nil
			}
			syncs++
			_, refused := c.CreateService(ctx, scenario.Service(fmt.Sprint("sync-", syncs), func(service *corev1.Service) {
				service.Spec.Type = corev1.ServiceTypeClusterIP
			}))
			return errors.Join(err, refused)
		}))
	}
}

func (c *calicoSite) layer2VIPs() []netip.Addr {
	return c.allVIPs(masqueradeService, localService, transparentService)
}

// waysWithClientIP returns the Services whose pods all see the client.
func (c *calicoSite) waysWithClientIP() []string {
	if c.delegates {
		return []string{localService}
	}
	return []string{localService, transparentService, bgpService}
}

// gatherOn makes a node the holder of all VIPs on the LAN. Unlike moveTo, it accepts that kube-proxy gives every node the address.
func (c *calicoSite) gatherOn(t *testing.T, node string) {
	t.Helper()
	c.requestHolder(t, node)
	for _, vip := range c.layer2VIPs() {
		waitUntilHeldBy(t, c.Scenario, vip, node)
	}
}

func (c *calicoSite) requestHolder(t *testing.T, node string) {
	t.Helper()
	for _, vip := range c.layer2VIPs() {
		must(t, scenario.Until(withTimeout(t.Context(), t), func() error { return c.MoveTo(t.Context(), vip, node) }))
	}
}

// calicoAddresses returns the addresses that Calico has published for the nodes and their tunnels.
func (c *calicoSite) calicoAddresses(t *testing.T) (addresses []netip.Addr) {
	t.Helper()
	nodes, err := c.Core.CoreV1().Nodes().List(t.Context(), metav1.ListOptions{})
	must(t, err)
	for _, node := range nodes.Items {
		for _, key := range slices.Sorted(maps.Keys(node.Annotations)) {
			text, _, _ := strings.Cut(node.Annotations[key], "/")
			if addr, err := netip.ParseAddr(text); err == nil && strings.HasPrefix(key, "projectcalico.org/") {
				addresses = append(addresses, addr)
			}
		}
	}
	if len(addresses) < len(nodes.Items) {
		t.Fatalf("Calico has published only the addresses %v for %d nodes", addresses, len(nodes.Items))
	}
	return addresses
}

func (c *calicoSite) wantNodeAddressesKept(t *testing.T) {
	t.Helper()
	if now := c.calicoAddresses(t); !slices.Equal(now, c.nodeAddresses) {
		t.Errorf("Calico has the addresses %v for the nodes, and had %v", now, c.nodeAddresses)
	}
}

func datagramURLs(vips []netip.Addr) []string {
	return model.Map(vips, func(vip netip.Addr) string { return "udp://" + netip.AddrPortFrom(vip, 9001).String() })
}

func tcpAndUDP(vips []netip.Addr) []string { return append(scenario.URLs(vips), datagramURLs(vips)...) }

// patientProbe outlasts the stalls of a busy machine. No client repeats a datagram, so a probe with UDP still notices each loss.
var patientProbe = cluster.ProbeOptions{Every: 100 * time.Millisecond, Timeout: 3 * time.Second}

// checkNoLoss sends some requests by TCP and UDP from each host to each VIP, and returns an error unless all get an answer.
func (c *calicoSite) checkNoLoss(ctx context.Context, hosts []string, vips []netip.Addr, count int) (lost error) {
	options, urls := patientProbe, tcpAndUDP(vips)
	options.Count = count
	for _, host := range hosts {
		probe, err := c.Probe(ctx, host, options, urls...)
		if err != nil {
			return err
		}
		summaries, err := probe.Wait(ctx)
		err = errors.Join(err, checkAllAnswered(summaries, len(urls)))
		if err != nil {
			lost = errors.Join(lost, fmt.Errorf("from %s: %w", host, err))
		}
	}
	return lost
}

func checkAllAnswered(summaries []cluster.ProbeSummary, urls int) error {
	if len(summaries) != urls {
		return fmt.Errorf("there are results for %d URLs, want %d", len(summaries), urls)
	}
	return errors.Join(model.Map(summaries, checkProbe)...)
}

// wantNoLoss waits until the VIPs answer. After that, no request may fail.
func (c *calicoSite) wantNoLoss(t *testing.T, hosts []string, vips []netip.Addr) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error { return c.checkNoLoss(ctx, hosts, vips, 8) }))
	must(t, c.checkNoLoss(withTimeout(t.Context(), t), hosts, vips, 16))
}

func (c *calicoSite) wantAllClientsServed(t *testing.T) {
	c.wantNoLoss(t, append([]string{"client", "far", "n1", "n2", sitePod("n1")}, visitors...), c.allVIPs(c.ways()...))
	c.waitForClientIP(t, c.waysWithClientIP()...)
}

func (c *calicoSite) wantHealthyDiagnosis(t *testing.T) {
	waitForStatus(t, passes)
	for _, way := range c.ways() {
		if way != bgpService { // the control plane has no route to that pool
			waitForTest(t, "default/"+way, passes)
		}
	}
}

func (c *calicoSite) wantNoNodePortsAtVIPs(t *testing.T) {
	closed := c.nodePortsAt(t, masqueradeService, c.allVIPs(c.ways()...))
	for _, host := range []string{"far", visitors[1]} {
		c.expectSilence(t, host, closed...)
	}
}

// admit creates a NetworkPolicy for "far" and some other addresses. It waits until the policy is in force on all nodes, which
// their NodePorts show.
func (c *calicoSite) admit(t *testing.T, others ...netip.Addr) {
	t.Helper()
	networks := model.Map(others, func(addr netip.Addr) string { return netip.PrefixFrom(addr, addr.BitLen()).String() })
	c.allowOnlyNetworks(t, append(networks, onlyFar...)...)

	closed := servedBy{}
	for _, node := range c.nodes {
		for _, vip := range c.vips[localService] {
			closed[c.nodePort(t, localService, node, vip)] = nil
		}
	}
	wantServed(t, c.Scenario, "client", closed)
}

// expectDenied fails if a host gets an answer at a VIP, by TCP or UDP. The host uses other source ports than in the steps that
// allow it, because a datagram with an earlier port would continue that flow, and a policy judges only new flows.
func (c *calicoSite) expectDenied(t *testing.T, host string, vips []netip.Addr) {
	t.Helper()
	c.runOn(t, host, "echo 10000 29999 >/proc/sys/net/ipv4/ip_local_port_range")
	defer c.runOn(t, host, "echo 32768 60999 >/proc/sys/net/ipv4/ip_local_port_range")
	c.expectSilence(t, host, tcpAndUDP(vips)...)
}

func (c *calicoSite) wantOnlyOneClientAdmitted(t *testing.T) {
	c.admit(t)
	for _, host := range append([]string{"client"}, visitors...) {
		c.expectDenied(t, host, c.allVIPs(c.ways()...))
	}
	c.wantNoLoss(t, []string{"far"}, c.allVIPs(c.waysWithClientIP()...))
}

// The policy that docs/tasks/source-ranges.md gives for Masquerade. It also admits the visitors, and their nodes' addresses
// on the LAN, with which Calico sends their connections to another node's VIP.
func (c *calicoSite) wantNodesAdmitted(t *testing.T) {
	admitted := c.nodeAddresses
	if !c.delegates {
		admitted = nil
		waitForWhy(t, "default/"+masqueradeService, "the source IPs of all nodes", func(a explain.Answer) bool {
			if a.SourceIPs == nil || len(a.SourceIPs.Unknown) > 0 {
				return false
			}
			admitted = append(admitted, a.SourceIPs.Addresses...)
			return true
		})
	}
	for _, host := range slices.Concat(visitors, c.nodes) {
		for _, vip := range c.vips[masqueradeService] {
			admitted = append(slices.Clip(admitted), c.HostAddress(t, host, vip.Is4()))
		}
	}

	c.admit(t, admitted...)
	c.wantNoLoss(t, append([]string{"far"}, visitors...), c.allVIPs(c.ways()...))
	c.expectDenied(t, "client", c.allVIPs(c.waysWithClientIP()...))
}

// With ServiceProxy, a move may reset connections.
func (c *calicoSite) wantMoveAndRestartHarmless(t *testing.T) {
	defer c.gatherOn(t, "n1")
	vips := c.allVIPs(c.ways()...)
	c.waitForAnswers(t, []string{"far"}, vips...)
	move := func() {
		c.gatherOn(t, "n2")
		c.wantNoLoss(t, []string{"far"}, vips)
	}
	restart := func() {
		must(t, c.Fault(t.Context(), cluster.RestartCalico, "n2"))
		c.wantNoLoss(t, []string{"far"}, vips)
	}

	if c.delegates {
		c.leaveNoConnectionHanging(t, vips, move)
		c.keepConnections(t, vips, restart)
	} else {
		c.keepConnections(t, vips, func() { move(); restart() })
	}
	c.wantNodeAddressesKept(t)
}

func (c *calicoSite) wantFailover(t *testing.T) {
	vips := c.allVIPs(c.ways()...)
	c.waitForAnswers(t, []string{"far"}, vips...)
	c.requestHolder(t, "") // or the VIPs would return in the middle of the boot
	must(t, c.Fault(t.Context(), cluster.PowerOff, "n1"))
	must(t, c.router.WaitForHops(withTimeout(t.Context(), t), len(c.nodes)-1, c.vips[bgpService]...))

	// Only Fairlead's own balancing leaves out the pod of a dead node before Kubernetes does.
	if !c.delegates {
		c.wantNoLoss(t, []string{"client", "far"}, vips)
	}
	must(t, c.SetPodReady(t.Context(), sitePod("n1"), false))
	c.wantNoLoss(t, []string{"far", visitors[1]}, vips)
}

// Beside kube-proxy, the speaker may start before Calico has added the routes to pods. The client uses only UDP, because a new
// route may take a TCP connection from its node.
func (c *calicoSite) wantBootHarmless(t *testing.T) {
	urls := datagramURLs(c.allVIPs(c.ways()...))
	probe, err := c.Probe(t.Context(), "far", patientProbe, urls...)
	must(t, err)
	must(t, c.Fault(t.Context(), cluster.PowerOn, "n1"))
	must(t, c.router.WaitForHops(withTimeout(t.Context(), t), len(c.nodes), c.vips[bgpService]...))
	for _, vip := range c.vips[bgpService] { // Felix opens a pod some time after CNI has connected it
		c.WaitForAnswer(t, visitors[1], c.HostAddress(t, sitePod("n1"), vip.Is4()), 8080)
	}
	summaries, err := probe.Stop()
	err = errors.Join(err, checkAllAnswered(summaries, len(urls)))
	if err != nil {
		t.Errorf("during the boot: %v\n%+v", err, summaries)
	}

	// The probe has ended, because Transparent loses a few datagrams when a node gets its first pod (docs/develop/datapath.md).
	must(t, c.SetPodReady(t.Context(), sitePod("n1"), true))
	wantServed(t, c.Scenario, "far", servedBy{scenario.URL(c.vips[bgpService][0], 80): c.podsBehind(bgpService, "n1")})
	c.gatherOn(t, "n1")
	c.wantNodeAddressesKept(t)
	waitForStatus(t, passes)
}

// Calico's eBPF serves NodePorts on each address of a node, and IPVS needs its VIPs there.
func (c *calicoSite) wantOpenNodePortsReported(t *testing.T) {
	if !c.hasIPVS {
		t.Skip("needs a kernel with ip_vs: run make test-calico LAB_ARGS='--kernel debian:trixie'")
	}
	c.expose(t, transparentService, annotate(viprequest.AnnotationForwarding, string(v1alpha1.ForwardTransparent)))
	waitForJSON(t, "status", "that it fails, with Calico's setting", func(status explain.Status, passed bool) bool {
		return !passed && strings.Contains(fmt.Sprint(status.Parts), "bpfExcludeCIDRsFromNAT")
	})
}
