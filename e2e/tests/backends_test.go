package tests

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// waitForVirtualService waits until IPVS on all listed nodes has this scheduler and these weights for port 80
// of an address. weights returns the weights of a node.
func waitForVirtualService(
	t *testing.T, s *scenario.Scenario, nodes []string, addr netip.Addr, scheduler string,
	weights func(node, holder string) map[netip.AddrPort]int,
) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		holder, err := s.Holder(ctx, addr, "")
		if err != nil {
			return err
		}
		for _, node := range nodes {
			want := weights(node, holder)
			server, _, err := scenario.ReadVirtualService(ctx, s.Cluster, node,
				netip.AddrPortFrom(addr, 80))
			if err != nil {
				return err
			}
			if server.Scheduler != scheduler || !maps.Equal(server.Weights, want) {
				return fmt.Errorf("VIP %s on node %s has %s, want scheduler %s, "+
					"weights %v (holder %s)", addr, node, server, scheduler, want, holder)
			}
		}
		return nil
	}))
}

// sameOnAllNodes expects the same weights on all nodes.
func sameOnAllNodes(weights map[netip.AddrPort]int) func(string, string) map[netip.AddrPort]int {
	return func(string, string) map[netip.AddrPort]int { return weights }
}

func waitForBackends(t *testing.T, s *scenario.Scenario, addr netip.Addr, want string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		vip, err := s.VIP(ctx, addr)
		if err == nil && vip.Status.Backends != want {
			err = fmt.Errorf("VIP %s has backends %s, want %s", addr, vip.Status.Backends, want)
		}
		return err
	}))
}

// waitUntilServed waits until a VIP on the LAN has its backends, such as "2/2", and the client reaches its holder. It opens no connection.
func waitUntilServed(t *testing.T, s *scenario.Scenario, addr netip.Addr, backends string) {
	t.Helper()
	waitForBackends(t, s, addr, backends)
	waitForSuccess(t, s, "client", "ping -c 1 -W 1 "+addr.String())
}

// sendRequests sends requests, each on a new connection, and returns the answers: the name of the server,
// and the client's address as the server saw it.
func sendRequests(
	ctx context.Context, s *scenario.Scenario, host string, addr netip.Addr, count int,
) (servers, clients map[string]bool, err error) {
	ask := []string{"curl", "-sS", "--fail-early", "--max-time", "5", "--header", "Connection: close"}
	out, err := s.Output(ctx, host, append(ask, slices.Repeat([]string{scenario.URL(addr, 80)}, count)...)...)
	servers, clients = map[string]bool{}, map[string]bool{}
	for line := range strings.Lines(out) {
		name, seen, _ := strings.Cut(strings.TrimSpace(line), " ")
		servers[name], clients[seen] = true, true
	}
	return servers, clients, err
}

// answeringServers waits for an answer, then sends 24 requests. Every request must be answered. It
// returns the names of the servers.
func answeringServers(
	t *testing.T, s *scenario.Scenario, host string, addr netip.Addr,
) map[string]bool {
	t.Helper()
	s.WaitForAnswer(t, host, addr, 80)
	servers, _, err := sendRequests(t.Context(), s, host, addr, 24)
	if err != nil {
		t.Errorf("requests to VIP %s from %s: %v", addr, host, err)
	}
	return servers
}

// isIsolated reports whether the speakers have isolated datapaths.
func isIsolated(t *testing.T, s *scenario.Scenario) bool {
	t.Helper()
	isolated, err := scenario.Isolated(t.Context(), s.Cluster, everyNode[0])
	must(t, err)
	return isolated
}

var everyNode = []string{"n1", "n2", "n3"}

func TestBackendsThatAreNodePortsAnswer(t *testing.T) {
	soakOnly(t, "the test of pairs has NodePorts, except with an isolated datapath")
	s, ctx := connect(t)
	s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) {
		spec.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendNodePort}
	})
	addresses := webService(t, s, "nodeports", "n1", "n2")
	service, err := s.Core.CoreV1().Services(scenario.Namespace).Get(ctx, "nodeports",
		metav1.GetOptions{})
	must(t, err)
	port := uint16(service.Spec.Ports[0].NodePort)
	for _, addr := range addresses {
		wanted := ""
		for _, node := range everyNode {
			weights := map[netip.AddrPort]int{}
			for _, other := range everyNode {
				// kube-proxy translates packets from an isolated datapath.
				if other != node || isIsolated(t, s) {
					weights[netip.AddrPortFrom(s.HostAddress(t, other, addr.Is4()), port)] = 1
				}
			}
			waitForVirtualService(t, s, []string{node}, addr, "mh", sameOnAllNodes(weights))
			// kube-proxy has programmed the port.
			s.WaitForAnswer(t, "client", s.HostAddress(t, node, addr.Is4()), int(port))
			wanted = fmt.Sprintf("%d/%d", len(weights), len(weights))
		}
		waitForBackends(t, s, addr, wanted)
		for _, host := range []string{"client", "far", "n1", "n2", "n3", "nodeports-1"} {
			if servers := answeringServers(t, s, host, addr); len(servers) != 2 {
				t.Errorf("24 requests to VIP %s from %s were answered by %v, not by both pods",
					addr, host, servers)
			}
		}
	}
}

func TestBackendsThatAreNodesFollowTheirHealthPort(t *testing.T) {
	soakOnly(t, "waits for many health checks")
	s, _ := connect(t)
	s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) {
		spec.Backends = &v1alpha1.Backends{
			Kind: v1alpha1.BackendNodes, Port: 8080, NodeSelector: scenario.NodesNamed("n1", "n2"),
		}
		spec.HealthCheck = &v1alpha1.HealthCheck{
			Type: v1alpha1.CheckHTTP, Port: 1936, IntervalSeconds: 1,
			RemoveAfterSeconds: new(int32(3600)),
		}
	})
	health := map[string]*scenario.HostServer{}
	for _, node := range []string{"n1", "n2"} {
		s.Serve(t, node, "http:8080")
		health[node] = s.Serve(t, node, "http:1936")
	}
	addresses := webService(t, s, "ingress") // without pods: the nodes themselves answer
	want := func(n1, n2 int, ready string) {
		t.Helper()
		for _, addr := range addresses {
			weights := hostWeights(t, s, addr, 8080, map[string]int{"n1": n1, "n2": n2})
			waitForVirtualService(t, s, everyNode, addr, "mh", sameOnAllNodes(weights))
			waitForBackends(t, s, addr, ready)
		}
	}
	want(1, 1, "2/2")
	for _, addr := range addresses {
		holder, err := s.Holder(withTimeout(t.Context(), t), addr, "")
		must(t, err)
		for _, host := range []string{"client", "far", "n1", "n2", "n3"} {
			if servers := answeringServers(t, s, host, addr); !servers["n1"] || !servers["n2"] {
				t.Errorf("VIP %s on node %s: 24 requests from %s were answered by %v, "+
					"not by n1 and n2", addr, holder, host, servers)
			}
		}
	}

	health["n2"].Stop()
	want(1, 0, "1/2")
	for _, addr := range addresses {
		// The balanced port is still open.
		s.WaitForAnswer(t, "client", s.HostAddress(t, "n2", addr.Is4()), 8080)
		if servers := answeringServers(t, s, "client", addr); servers["n2"] {
			t.Errorf("VIP %s was answered by %v, although n2 fails its health check", addr,
				servers)
		}
		waitForEvent(t, s, "VIP", viprequest.VIPName(addr), v1alpha1.VIPReasonBackendDown,
			netip.AddrPortFrom(s.HostAddress(t, "n2", addr.Is4()), 8080).String(),
			"1936", "HTTP", "connection refused")
	}
	health["n1"].Stop()
	want(1, 1, "0/2")
	for _, addr := range addresses {
		answeringServers(t, s, "client", addr)
	}
	s.Serve(t, "n2", "http:1936")
	want(0, 1, "1/2")
	s.Serve(t, "n1", "http:1936")
	want(1, 1, "2/2")
}

func TestBackendsThatAreListedAnswer(t *testing.T) {
	s, _ := connect(t)
	s.Serve(t, "far", "http:9000")
	hosts, err := s.Hosts(t.Context())
	must(t, err)
	spec := v1alpha1.Backends{Kind: v1alpha1.BackendStatic, Port: 9000}
	for _, host := range hosts {
		if host.Name == "far" {
			for _, addr := range host.Addresses {
				spec.Addresses = append(spec.Addresses, addr.String())
			}
		}
	}
	s.TemporaryPool(t, func(pool *v1alpha1.VIPPoolSpec) { pool.Backends = &spec })
	for _, addr := range webService(t, s, "listed") {
		if answer := s.WaitForAnswer(t, "client", addr, 80); !strings.HasPrefix(answer, "far ") {
			t.Errorf("VIP %s was answered by %q, not by the host far", addr, answer)
		}
		waitForBackends(t, s, addr, "1/1")
	}
}

func TestBackendsArePickedByThePoolsScheduler(t *testing.T) {
	s, ctx := connect(t)
	name := s.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) { spec.Scheduler = "rr" })
	addresses := webService(t, s, "scheduled", "n1", "n2")
	want := func(scheduler string) {
		t.Helper()
		for _, addr := range addresses {
			weights := hostWeights(t, s, addr, 8080,
				map[string]int{"scheduled-1": 1, "scheduled-2": 1})
			waitForVirtualService(t, s, everyNode, addr, scheduler, sameOnAllNodes(weights))
			s.WaitForAnswer(t, "client", addr, 80)
		}
	}
	want("rr")
	patch := []byte(`{"spec":{"scheduler":"sh"}}`)
	_, err := s.Fairlead.FairleadV1alpha1().VIPPools().Patch(ctx, name, types.MergePatchType,
		patch, metav1.PatchOptions{})
	must(t, err)
	want("sh")
	for _, addr := range addresses {
		if servers := answeringServers(t, s, "client", addr); len(servers) != 1 {
			t.Errorf("with scheduler sh, one client was answered by %v", servers)
		}
	}
}

// invalidPoolSettings are parts of a VIPPool that the API server must refuse with a message.
var invalidPoolSettings = map[string]struct{ spec, message string }{
	"Static without addresses": {
		`"backends":{"kind":"Static"}`, "kind Static needs addresses: list the backends there",
	},
	"addresses with a kind other than Static": {
		`"backends":{"addresses":["192.0.2.1"]}`,
		"addresses are for kind Static: set kind to Static",
	},
	"a malformed backend address": {
		`"backends":{"kind":"Static","addresses":["192.0.2.300"]}`, "must be an IP address",
	},
	"kind Pods with a node selector": {
		`"backends":{"kind":"Pods","nodeSelector":{}}`,
		"nodeSelector is for the kinds NodePort and Nodes",
	},
	"kind NodePort with a port": {
		`"backends":{"kind":"NodePort","port":80}`, "port is for the kinds Nodes and Static",
	},
	"an unknown kind of backends": {
		`"backends":{"kind":"Virtual"}`,
		`supported values: "Pods", "NodePort", "Nodes", "Static"`,
	},
	"a TCP check with a path": {
		`"healthCheck":{"path":"/healthz"}`, "are for the types HTTP and HTTPS: set type",
	},
	"an HTTP check of a certificate": {
		`"healthCheck":{"type":"HTTP","verifyCertificate":true}`, "set type to HTTPS",
	},
	"malformed status codes": {
		`"healthCheck":{"type":"HTTP","expectedCodes":["2xx"]}`,
		"spec.healthCheck.expectedCodes[0]",
	},
	"a range of status codes that ends before it begins": {
		`"healthCheck":{"type":"HTTP","expectedCodes":["399-200"]}`,
		"must not end before it begins",
	},
	"a TCP check of a body": {
		`"healthCheck":{"bodyContains":"UP"}`, "are for the types HTTP and HTTPS: set type",
	},
	"certificate authorities without verification": {
		`"healthCheck":{"type":"HTTPS","caBundle":"-----BEGIN CERTIFICATE-----"}`,
		"set verifyCertificate to true",
	},
	"malformed certificate authorities": {
		`"healthCheck":{"type":"HTTPS","verifyCertificate":true,"caBundle":"ca.pem"}`,
		"spec.healthCheck.caBundle",
	},
	"a TCP check with a payload": {
		`"healthCheck":{"payload":"AA=="}`, "payload and expectedReply are for type UDP",
	},
	"an HTTP check with a gRPC service": {
		`"healthCheck":{"type":"HTTP","grpcService":"web"}`, "grpcService is for type GRPC",
	},
	"a last resort without a port": {
		`"healthCheck":{"lastResort":["192.0.2.80"]}`, "spec.healthCheck.lastResort[0]",
	},
	"a last resort with a malformed address": {
		`"healthCheck":{"lastResort":["192.0.2.800:80"]}`, "must be an IP address with a port",
	},
	"a last resort with port 65536": {
		`"healthCheck":{"lastResort":["[2001:db8::80]:65536"]}`,
		"must be an IP address with a port",
	},
	"a last resort on the node itself": {
		`"healthCheck":{"lastResort":["127.0.0.1:10255"]}`,
		"lastResort must not name loopback, link-local, multicast",
	},
	"an unknown value of whenAllFail": {
		`"healthCheck":{"whenAllFail":"Ajar"}`, `supported values: "Open", "Closed"`,
	},
	"a drain of a whole day": {
		`"drainSeconds":86400`, "spec.drainSeconds",
	},
	"an unknown scheduler": {
		`"scheduler":"fastest"`, "spec.scheduler: Unsupported value",
	},
}

func TestInvalidPoolSettingsAreRefused(t *testing.T) {
	s, ctx := connect(t)
	for name, test := range invalidPoolSettings {
		body := fmt.Sprintf(`{"apiVersion":"fairlead.dev/v1alpha1","kind":"VIPPool",`+
			`"metadata":{"name":"invalid"},`+
			`"spec":{"addresses":["10.87.250.1"],"autoAssign":false,%s}}`, test.spec)
		err := s.Core.CoreV1().RESTClient().Post().AbsPath("/apis/fairlead.dev/v1alpha1/vippools").
			SetHeader("Content-Type", "application/json").Body([]byte(body)).Do(ctx).Error()
		if err == nil {
			t.Errorf("%s was accepted", name)
			must(t, s.Fairlead.FairleadV1alpha1().VIPPools().Delete(ctx, "invalid",
				metav1.DeleteOptions{}))
		} else if !strings.Contains(err.Error(), test.message) {
			t.Errorf("%s: the refusal %q does not contain %q", name, err, test.message)
		}
	}
}
