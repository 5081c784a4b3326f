package tests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/lab/subscribe"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
)

// The clients of these tests only wait. LAB_ARGS="--manifests $PWD/e2e/tests/testdata/no-tickle" makes the tests fail.

const (
	subscribersEach = 4
	// ticklesEnd is when a node has sent its last tickle, after a VIP or a backend has left it.
	ticklesEnd = 3 * time.Second
	hangsAfter = 15 * time.Second
)

// wantedOutcome is what must become of the connections of clients outside the cluster. No client may hang.
type wantedOutcome string

const staysOpen, isReset, eitherWay wantedOutcome = "goes on", "is reset", "goes on or is reset"

// publisherSite has Services for the publishers in the pods with the label app=news.
type publisherSite struct {
	*scenario.Scenario
	t        *testing.T
	services map[netip.Addr]publisherService
	publish  []func()
}

type publisherService struct {
	name string
	want wantedOutcome
}

// newPublisherSite has the pods reader-1 to reader-3 on n1 to n3.
func newPublisherSite(t *testing.T) *publisherSite {
	s, _ := connect(t)
	site := &publisherSite{Scenario: s, t: t, services: map[netip.Addr]publisherService{}}
	s.AddRelays(t)
	site.addPods("reader", "n1", "n2", "n3")
	return site
}

func (n *publisherSite) addPods(app string, nodes ...string) {
	must(n.t, n.AddWebPods(n.t.Context(), app, nodes...))
	n.t.Cleanup(func() {
		for i := range nodes {
			must(n.t, n.DeletePod(withTimeout(context.Background(), n.t), fmt.Sprint(app, "-", i+1)))
		}
	})
}

func (n *publisherSite) addPublishers(hosts ...string) {
	for _, host := range hosts {
		n.publish = append(n.publish, n.Publisher(n.t, host))
	}
}

// createService creates a Service with an annotation or none, as a key and a value.
func (n *publisherSite) createService(name string, want wantedOutcome, pool string, annotation ...string) {
	var addresses []netip.Addr
	n.t.Cleanup(func() { must(n.t, n.WaitUntilRemoved(withTimeout(context.Background(), n.t), addresses...)) })
	temporaryService(n.t, n.Scenario, name, func(service *corev1.Service) {
		scenario.ForSubscribers(service)
		service.Spec.Selector["app"] = "news"
		service.Annotations = map[string]string{viprequest.AnnotationPool: pool}
		if len(annotation) > 0 {
			service.Annotations[annotation[0]] = annotation[1]
		}
	})
	mode := corev1.LoadBalancerIPModeProxy
	if slices.Contains(annotation, string(v1alpha1.ForwardServiceProxy)) {
		mode = corev1.LoadBalancerIPModeVIP
	}
	addresses, err := n.AddressesIn(withTimeout(n.t.Context(), n.t), mode, name, 2)
	must(n.t, err)
	for _, addr := range addresses {
		n.services[addr] = publisherService{name, want}
	}
}

func (n *publisherSite) addresses() []netip.Addr {
	return slices.SortedFunc(maps.Keys(n.services), netip.Addr.Compare)
}

func (n *publisherSite) moveAllTo(node string) {
	for addr := range n.services {
		must(n.t, n.MoveTo(n.t.Context(), addr, node))
	}
	for addr := range n.services {
		awaitHolder(n.t, n.Scenario, addr, node)
	}
}

// runWithIdleClients lets clients on some hosts wait during an act. Then the publishers send a message.
func (n *publisherSite) runWithIdleClients(hosts []string, act func()) (failures error) {
	waiting := map[string]func(time.Time) map[netip.Addr]subscribe.Fates{}
	for _, host := range hosts {
		waiting[host] = n.Subscribe(n.t, host, subscribersEach, n.addresses()...)
	}
	act()
	time.Sleep(ticklesEnd)
	for _, publish := range n.publish {
		publish()
	}
	deadline := time.Now().Add(hangsAfter)
	for _, host := range hosts {
		for addr, got := range waiting[host](deadline) {
			want := eitherWay
			if host == "client" || host == "far" {
				want = n.services[addr].want
			}
			if got.Hung > 0 || want == staysOpen && got.Reset > 0 || want == isReset && got.Served > 0 {
				failures = errors.Join(failures, fmt.Errorf("from %s to %s at %s, %d connections go on, %d are reset and %d hang; want that each %s",
					host, n.services[addr].name, addr, got.Served, got.Reset, got.Hung, want))
			}
		}
	}
	return failures
}

var allClientHosts = []string{"client", "far", "n1", "n2", "n3", "reader-1", "reader-2", "reader-3"}

func TestWaitingClientsLearnOfAMove(t *testing.T) {
	n := newPublisherSite(t)
	n.addPods("news", "n3")
	n.addPublishers("news-1", "n1", "n2", "n3")
	toNodes := func(kind v1alpha1.BackendKind, nodes ...string) string {
		return n.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) {
			spec.Backends = &v1alpha1.Backends{Kind: kind, NodeSelector: scenario.NodesNamed(nodes...)}
			if kind == v1alpha1.BackendNodes {
				spec.Backends.Port = subscribe.Port
			}
		})
	}
	pods := n.TemporaryPool(t, func(spec *v1alpha1.VIPPoolSpec) { spec.AllowServiceProxy = true })
	n.createService("service-proxy", isReset, pods, viprequest.AnnotationForwarding, "ServiceProxy")
	n.createService("nodes", staysOpen, toNodes(v1alpha1.BackendNodes, "n3"))
	places := []string{"client", "far", "n3", "reader-3"} // an isolated datapath does not tell the holders' own clients
	if n.isIsolated() {
		n.createService("masquerade", isReset, pods)
	} else {
		places = allClientHosts
		n.createService("masquerade", staysOpen, pods)
		n.createService("relay", isReset, pods, viprequest.AnnotationProxyProtocol, "v2")
		n.createService("transparent", staysOpen, pods, viprequest.AnnotationForwarding, "Transparent")
		n.createService("holders", isReset, toNodes(v1alpha1.BackendNodes, "n1", "n2"))
		n.createService("all-nodeports", eitherWay, toNodes(v1alpha1.BackendNodePort, "n1", "n2", "n3"))
	}
	retryOnStall(t, func() error {
		n.moveAllTo("n1")
		time.Sleep(5 * time.Second) // for four seconds a backend on the last holder does not see the VIP
		return n.runWithIdleClients(places, func() {
			n.moveAllTo("n2")
			proxyResets := time.Now().Add(tickle.SlowReplies)
			n.waitForLongTimeouts("n2")
			time.Sleep(time.Until(proxyResets))
		})
	})
}

// waitForLongTimeouts waits until conntrack would keep all idle connections from the last holder for more than minutes.
func (n *publisherSite) waitForLongTimeouts(node string) {
	shortLived := regexp.MustCompile(` \d{1,3} ESTABLISHED src=(10.88.0.2|fd88::2) .*UNREPLIED. src=(10.87.0.3|fd87::3) .*`) // from far to n3
	ctx := withTimeout(n.t.Context(), n.t)
	must(n.t, scenario.Until(ctx, func() error {
		table, err := n.Output(ctx, node, "sh", "-c", scenario.InAllNamespaces("conntrack -L"))
		if entry := shortLived.FindString(table); entry != "" {
			return errors.New("an idle connection with SNAT to its VIP ends soon:" + entry)
		}
		return err
	}))
}

func (n *publisherSite) isIsolated() bool {
	isolated, err := scenario.Isolated(n.t.Context(), n.Cluster, "n1")
	must(n.t, err)
	return isolated
}

// The pod is cut off, and its Service has no backend for a moment, as with a StatefulSet on a dead node.
func TestWaitingClientsLearnOfARemovedBackend(t *testing.T) {
	n := newPublisherSite(t)
	ctx := withTimeout(t.Context(), t)
	n.addPods("news", "n3")
	n.Publisher(t, "news-1")
	pool := n.TemporaryPool(t, scenario.OnNodes("n1"), func(spec *v1alpha1.VIPPoolSpec) { spec.DrainSeconds = new(int32(1)) })
	n.createService("masquerade", isReset, pool)
	if !n.isIsolated() {
		n.createService("relay", isReset, pool, viprequest.AnnotationProxyProtocol, "v2")
		n.createService("transparent", isReset, pool, viprequest.AnnotationForwarding, "Transparent")
	}
	must(t, n.runWithIdleClients(allClientHosts, func() {
		_, err := n.Output(ctx, "news-1", "nft", "table inet lost { chain out { type filter hook output priority 0; policy drop; }; }")
		must(t, err)
		must(t, n.DeletePod(ctx, "news-1"))
		must(t, scenario.Until(ctx, func() error {
			table, err := n.Output(ctx, "n1", "sh", "-c", scenario.InAllNamespaces("ipvsadm -Ln"))
			if strings.Contains(table, "-> 10.244.3.") || strings.Contains(table, "-> [fd00:244:0:3:") {
				return fmt.Errorf("the pod is still a backend:\n%s", table)
			}
			return err
		}))
		time.Sleep(ticklesEnd)
		must(t, n.AddWebPods(ctx, "news", "n2"))
	}))
}

func TestWaitingClientsLearnOfAChangedRoute(t *testing.T) {
	soakOnly(t, "make test-all has a move on the LAN")
	n := newPublisherSite(t)
	ctx := withTimeout(t.Context(), t)
	n.addPods("news", "n3")
	n.addPublishers("news-1")
	n.CreateBGPPoolAndPeer(t, nil)
	must(t, n.ChangePool(ctx, "edge", scenario.OnNodes("n1", "n2")))
	router := n.StartRouterForTest(t, "router", routerConfig(t))
	n.createService("masquerade", isReset, "edge", viprequest.AnnotationForwarding, "Masquerade")
	n.createService("transparent", staysOpen, "edge")
	for name, leave := range map[string]func(context.Context, netip.Addr, string) error{
		"cordon":   func(ctx context.Context, _ netip.Addr, node string) error { return n.Cordon(ctx, node, true) },
		"shutdown": stopSpeaker(n.Scenario, n.SetShuttingDown, true),
	} {
		ctx := withTimeout(t.Context(), t)
		must(t, router.WaitForHops(ctx, 2, n.addresses()...))
		must(t, n.Cordon(ctx, "n2", true))
		must(t, router.WaitForHops(ctx, 1, n.addresses()...))
		if err := n.runWithIdleClients([]string{"far", "n1"}, func() {
			must(t, n.Cordon(ctx, "n2", false))
			must(t, router.WaitForHops(ctx, 2, n.addresses()...))
			must(t, leave(ctx, netip.Addr{}, "n1"))
			must(t, router.WaitForHops(ctx, 1, n.addresses()...))
			if name == "cordon" {
				time.Sleep(tickle.SlowReplies)
			}
		}); err != nil {
			t.Errorf("after a %s: %v", name, err)
		}
		must(t, n.Cordon(ctx, "n1", false))
		must(t, stopSpeaker(n.Scenario, n.SetShuttingDown, false)(ctx, netip.Addr{}, "n1"))
	}
}
