package tests

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// Calico does not run in the lab. Each test here imitates one of its habits.

// runShellWithCleanup runs a script on a host, and another one when the test ends.
func runShellWithCleanup(t *testing.T, s *scenario.Scenario, host, script, undo string) {
	t.Helper()
	must(t, s.Exec(t.Context(), host, cluster.Stdio{}, "sh", "-ec", script))
	t.Cleanup(func() { must(t, s.Exec(context.Background(), host, cluster.Stdio{}, "sh", "-ec", undo)) })
}

// withForwarding annotates a Service, and puts it into a pool.
func withForwarding(forwarding v1alpha1.Forwarding, pool string) func(*corev1.Service) {
	return func(svc *corev1.Service) {
		svc.Annotations = map[string]string{viprequest.AnnotationForwarding: string(forwarding), viprequest.AnnotationPool: pool}
	}
}

// calicoIgnores matches the devices whose addresses Calico never takes. The lab's pod* are its cali*.
var calicoIgnores = regexp.MustCompile(`^(lo$|dummy|tunl|veth|kube-ipvs|cni|pod)`)

// calicoCandidateIPs returns the first global address of each device that Calico considers, for each family.
// Calico takes the address of the newest device.
func calicoCandidateIPs(t *testing.T, s *scenario.Scenario, node string) (found []netip.Addr) {
	t.Helper()
	out, err := s.Output(t.Context(), node, "ip", "-o", "address")
	must(t, err)
	seen := map[string]bool{}
	for line := range strings.Lines(out) {
		fields := strings.Fields(line) // 2: eth0 inet 10.87.0.1/16
		prefix, _ := netip.ParsePrefix(fields[3])
		if key := fields[1] + fields[2]; prefix.Addr().IsGlobalUnicast() && !calicoIgnores.MatchString(fields[1]) &&
			!seen[key] {
			seen[key], found = true, append(found, prefix.Addr())
		}
	}
	return found
}

func TestImitatedCalicoFindsTheNodesOwnAddress(t *testing.T) {
	s, ctx := connect(t)
	const node = "n2"
	own := []netip.Addr{s.HostAddress(t, node, true), s.HostAddress(t, node, false)}
	addresses := webServiceWith(t, s, "found", withForwarding(v1alpha1.ForwardTransparent,
		s.TemporaryPool(t, scenario.OnNodes(node))), "n1", node)
	devices := []string{"fl-h"}
	if !isIsolated(t, s) {
		s.Serve(t, node, "http:80")
		s.CreateBGPPoolAndPeer(t, nil)
		webServiceWith(t, s, "routed", withForwarding(v1alpha1.ForwardTransparent, "edge"))
		webServiceWith(t, s, "tunnel", withForwarding(v1alpha1.ForwardTunnel,
			s.TemporaryPool(t, scenario.OnNodes("n3"), func(spec *v1alpha1.VIPPoolSpec) {
				spec.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendNodes, NodeSelector: scenario.NodesNamed(node)}
			})))
		devices = []string{"dummy-fl-bgp", "dummy-fl-back", "veth-fl-in", "tunl0", "ip6tnl0"}
	}
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
	const state = "ip -br link show up; ip -br address; ip rule; ip -6 rule; ip route show table all; nft list tables"
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		up, err := s.Output(ctx, node, "ip", "-br", "link", "show", "up")
		if i := slices.IndexFunc(devices, func(name string) bool { return !strings.Contains(up, name) }); i >= 0 {
			return fmt.Errorf("node %s has no device %s:\n%s", node, devices[i], up)
		}
		return err
	}))
	if found := calicoCandidateIPs(t, s, node); !slices.Equal(found, own) {
		t.Errorf("Calico would choose among %v, and the node has %v", found, own)
	}

	if isIsolated(t, s) {
		return // only the init container could make the namespace again
	}
	must(t, s.Fault(ctx, cluster.KillSpeaker, node))
	defer func() { must(t, s.Fault(ctx, cluster.StartSpeaker, node)) }()
	must(t, s.Exec(ctx, node, cluster.Stdio{}, "sh", "-c",
		`"$(dirname "$(readlink -f "$(command -v lab)")")/fairlead-speaker" cleanup`))
	left, err := s.Output(ctx, node, "sh", "-c", state)
	must(t, err)
	ours := regexp.MustCompile(`.*(-fl-|fairlead|169\.254\.74\.| 747\d|(tunl0|ip6tnl0).*\bUP\b).*`)
	if lines := ours.FindAllString(left, -1); len(lines) > 0 {
		t.Errorf("cleanup left:\n%s", strings.Join(lines, "\n"))
	}
}

// Calico enforces NetworkPolicies only in the forward hook. The policy here admits only far.
func TestImitatedCalicoEnforcesItsPolicies(t *testing.T) {
	soakOnly(t, "TestNeighbourFlannel has the real policies of K3s")
	s, ctx := connect(t)
	pool := s.TemporaryPool(t, scenario.OnNodes("n1"))
	addresses := slices.Concat(
		webServiceWith(t, s, "masqueraded", withForwarding(v1alpha1.ForwardMasquerade, pool), "n1"),
		webServiceWith(t, s, "only-here", func(svc *corev1.Service) {
			svc.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal
		}, "n1"))
	if isIsolated(t, s) {
		addresses = addresses[2:] // the host sees masqueraded connections come from the namespace
	} else {
		more := webServiceWith(t, s, "everywhere", withForwarding(v1alpha1.ForwardTransparent, pool), everyNode...)
		for _, addr := range more {
			waitUntilClientSeen(t, s, "client", addr, len(everyNode))
		}
		addresses = append(addresses, more...)
	}
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
	}
	for _, node := range everyNode {
		runShellWithCleanup(t, s, node, `nft 'table inet calico { chain forward { type filter hook forward priority 0;
			ct state established,related accept; oifname "pod*" ip saddr != 10.88.0.0/16 drop;
			oifname "pod*" ip6 saddr != fd88::/64 drop; }; }'`, "nft delete table inet calico")
	}
	for _, addr := range addresses {
		if _, _, err := sendRequests(ctx, s, "far", addr, 12); err != nil {
			t.Errorf("VIP %s does not answer the admitted client: %v", addr, err)
		}
	}
	for _, host := range []string{"client", "only-here-1"} {
		if answers := sendParallelRequests(t, s, host, "", 9, addresses...); answers != "" {
			t.Errorf("the policy forbids %s, which got the answers\n%s", host, answers)
		}
	}
}

// sendParallelRequests sends some requests to each address at the same time, and returns the answers that came within
// two seconds. from is the source address, or empty.
func sendParallelRequests(t *testing.T, s *scenario.Scenario, host, from string, count int, addresses ...netip.Addr) string {
	t.Helper()
	if from != "" {
		from = "--interface " + from
	}
	out, err := s.Output(t.Context(), host, "sh", "-c", fmt.Sprintf(
		"curl -gs --parallel --parallel-immediate --parallel-max 99 --max-time 2 %s %s 2>/dev/null || true", from,
		strings.Join(slices.Repeat(scenario.URLs(addresses), count), " ")))
	must(t, err)
	return out
}

// foreignPodAddresses returns addresses for a pod of node n1 or n2 that are outside the node's podCIDRs.
func foreignPodAddresses(node string) []string {
	return []string{"192.168." + node[1:] + ".2", "fd99:" + node[1:] + "::2"}
}

// Calico gives pods addresses outside spec.podCIDRs, and may or may not masquerade their packets. n1 is the
// holder.
func TestImitatedCalicoPodsMeetTheSameSourceRangesOnAllNodes(t *testing.T) {
	soakOnly(t, "waits for many requests to time out")
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, scenario.OnNodes("n1"))
	nodes := []string{"n1", "n2"}
	addresses := webService(t, s, "ranged", nodes...)
	for i, node := range nodes {
		for f, addr := range foreignPodAddresses(node) {
			pod, ip := fmt.Sprint("ranged-", i+1), []string{"ip", "ip -6"}[f]
			must(t, s.Exec(ctx, pod, cluster.Stdio{}, "sh", "-c", fmt.Sprintf("ip address add %s dev eth0%s", addr,
				[]string{"", " nodad preferred_lft 0"}[f])))
			must(t, s.Exec(ctx, node, cluster.Stdio{}, "sh", "-c", fmt.Sprintf("%s route add %s dev $(%[1]s -o route get "+
				"%[3]s | grep -o 'pod[0-9]*')", ip, addr, s.HostAddress(t, pod, f == 0))))
			runShellWithCleanup(t, s, nodes[1-i], fmt.Sprintf("%s route add %s via %s", ip, addr, s.HostAddress(t, node, f == 0)),
				ip+" route del "+addr)
		}
	}
	check := func(t *testing.T) {
		for ranges, admitted := range map[string]bool{
			"10.87.0.0/24 fd87::/112": true, "192.168.0.0/16 fd99::/16": true, "10.88.0.0/16 fd88::/64": false,
		} {
			setSourceRanges(t, s, "ranged", strings.Fields(ranges))
			must(t, scenario.Until(withTimeout(ctx, t), func() error {
				for i, node := range nodes {
					for f, from := range foreignPodAddresses(node) {
						if got := sendParallelRequests(t, s, fmt.Sprint("ranged-", i+1), from, 1, addresses[f]); (got != "") != admitted {
							return fmt.Errorf("with ranges %s the pod %s on %s got the answer %q", ranges, from, node, got)
						}
					}
				}
				return nil
			}))
		}
	}
	t.Run("without natOutgoing", check)
	for _, node := range nodes {
		runShellWithCleanup(t, s, node, `nft 'table inet calico { chain nat { type nat hook postrouting priority 100;
			ip saddr 192.168.0.0/16 masquerade; ip6 saddr fd99::/16 masquerade; }; }'`, "nft delete table inet calico")
	}
	t.Run("with natOutgoing", check)
}

// felixCRD is the part of Calico's resource that the controller reads.
const felixCRD = `{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: felixconfigurations.crd.projectcalico.org},
  spec: {group: crd.projectcalico.org, scope: Cluster, names: {plural: felixconfigurations, kind: FelixConfiguration},
    versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}`

// Calico's eBPF data plane has the device bpfin.cali, and serves NodePorts at each address with a local route. Here
// kube-proxy forwards the Service in its place.
func TestImitatedCalicoWithEBPFSeesNoVIPAsLocal(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, scenario.OnNodes("n1"))
	addresses := webService(t, s, "unbound", "n2")
	waitUntilLocal := func(want bool) {
		t.Helper()
		must(t, scenario.Until(withTimeout(ctx, t), func() error {
			routes, err := s.Output(ctx, "n1", "sh", "-ec", "ip -4 route show table all type local; ip -6 route show table all type local")
			if i := slices.IndexFunc(addresses, func(a netip.Addr) bool { return strings.Contains(routes, " "+a.String()+" ") != want }); i >= 0 {
				return fmt.Errorf("%s should be local: %t. The routes are:\n%s", addresses[i], want, routes)
			}
			return err
		}))
		must(t, s.Exec(ctx, "client", cluster.Stdio{}, "ip", "neigh", "flush", "all"))
		for _, addr := range addresses {
			s.WaitForAnswer(t, "client", addr, 80)
		}
	}
	waitUntilLocal(true)

	runShellWithCleanup(t, s, "n1", "ip link add bpfin.cali type veth peer name bpfout.cali", "ip link del bpfin.cali")
	waitUntilLocal(false)

	runShellWithCleanup(t, s, "control-plane", fmt.Sprintf(`echo '%s' | kubectl create -f -
		kubectl wait --for=condition=established crd/felixconfigurations.crd.projectcalico.org
		echo '{apiVersion: crd.projectcalico.org/v1, kind: FelixConfiguration, metadata: {name: default},
			spec: {bpfExcludeCIDRsFromNAT: [%s/32, "%s/128"]}}' | kubectl create -f -`, felixCRD, addresses[0], addresses[1]),
		"kubectl delete crd felixconfigurations.crd.projectcalico.org")
	waitUntilLocal(true)
}
