package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// clusterDemo runs the steps of the demo and keeps data that later steps need.
type clusterDemo struct {
	*scenario.Scenario
	story *story
	nodes []string
	vips  []netip.Addr
	// byKubeProxy selects the forwarding mode ServiceProxy, which needs no IPVS.
	byKubeProxy bool
}

const manifestFormat = `apiVersion: fairlead.dev/v1alpha1
kind: VIPPool
metadata: {name: demo}
spec:
  addresses: [10.87.2.10-10.87.2.19, "fd87::2:10/124"]
  forwarding: %s
  reuseDelaySeconds: 0  # an address is free as soon as its Service is gone
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  type: LoadBalancer
  ipFamilyPolicy: PreferDualStack
  selector: {app: web}
  ports: [{name: http, port: 80, targetPort: 8080}]
`

// manifest returns the pool and the Service, and the ipMode that the Service must get.
func (p *clusterDemo) manifest() (string, corev1.LoadBalancerIPMode) {
	if p.byKubeProxy {
		return fmt.Sprintf(manifestFormat, "ServiceProxy  # kube-proxy balances"), corev1.LoadBalancerIPModeVIP
	}
	return fmt.Sprintf(manifestFormat, "Transparent  # pods see their clients, and connections outlive the holder"),
		corev1.LoadBalancerIPModeProxy
}

// expected are the first addresses of an empty pool. The client sends requests before the
// addresses exist, to measure the full time to the first answer.
var expected = []netip.Addr{netip.MustParseAddr("10.87.2.10"), netip.MustParseAddr("fd87::2:10")}

func (p *clusterDemo) showCluster(ctx context.Context) (err error) {
	p.nodes, err = p.Nodes(ctx)
	if err != nil {
		return err
	}
	members, err := p.ControlPlaneMembers(ctx)
	if err != nil {
		return err
	}
	if len(members) != 3 {
		return fmt.Errorf("the demo needs 3 nodes with an API server, and the lab has %d: use lab run --control-planes 3",
			len(members))
	}
	p.story.say("the nodes %s each have an API server, an etcd member, Fairlead's speaker, and a pod with a web server",
		strings.Join(p.nodes, ", "))
	return p.AddWebPods(ctx, "web", p.nodes...)
}

func (p *clusterDemo) createService(ctx context.Context) error {
	if err := awaitResource(ctx); err != nil {
		return err
	}
	probe, err := p.Probe(ctx, "client", cluster.ProbeOptions{}, scenario.URLs(expected)...)
	if err != nil {
		return err
	}
	manifest, ipMode := p.manifest()
	p.story.quote(manifest)
	poolText, serviceText, _ := strings.Cut(manifest, "---\n")
	var pool v1alpha1.VIPPool
	var service corev1.Service
	if err := errors.Join(yaml.UnmarshalStrict([]byte(poolText), &pool),
		yaml.UnmarshalStrict([]byte(serviceText), &service)); err != nil {
		return err
	}
	service.Namespace = scenario.Namespace
	if _, err := p.Fairlead.FairleadV1alpha1().VIPPools().Create(ctx, &pool,
		metav1.CreateOptions{}); err != nil {
		return err
	}
	if err := scenario.Until(ctx, func() error { return p.poolReady(ctx) }); err != nil {
		return err
	}
	started := time.Now()
	if _, err := p.CreateService(ctx, &service); err != nil {
		return err
	}
	if err := p.firstAnswers(ctx, probe, started); err != nil {
		return err
	}
	p.vips, err = p.AddressesIn(ctx, ipMode, "web", len(expected))
	if err != nil {
		return err
	}
	if !slices.Equal(p.vips, expected) {
		return fmt.Errorf("the Service has addresses %v, not %v", p.vips, expected)
	}
	return p.story.kubectl(ctx, "get", "service", "web")
}

// newResource is how long after the installation of a CRD the API server delays the creation of each
// object, by another 2 s (apiextensions-apiserver, customresource_handler.go, justCreated).
const newResource = 2 * time.Second

// awaitResource waits until the API server creates VIPs without a delay.
func awaitResource(ctx context.Context) error {
	text, err := kubectl(ctx, "", "get", "crd", "vips."+v1alpha1.GroupName, "-o",
		`jsonpath={.status.conditions[?(@.type=="Established")].lastTransitionTime}`)
	if err != nil {
		return err
	}
	established, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return fmt.Errorf("the CRD of VIPs is not established: %w", err)
	}
	time.Sleep(time.Until(established.Add(newResource)))
	return nil
}

// firstAnswers waits until every URL of a probe has answered.
func (p *clusterDemo) firstAnswers(
	ctx context.Context, probe *cluster.Probe, started time.Time,
) error {
	answered := map[string]bool{}
	for len(answered) < len(expected) {
		event, err := probe.Next(ctx)
		if err != nil {
			return err
		}
		if event.Up && !answered[event.URL] {
			answered[event.URL] = true
			p.story.say("%s answered %d ms after the Service was created",
				event.URL, time.Since(started).Milliseconds())
		}
	}
	p.story.figure("first_answer_ms", milliseconds(time.Since(started)))
	_, err := probe.Stop()
	return err
}

func (p *clusterDemo) poolReady(ctx context.Context) error {
	pool, err := p.Fairlead.FairleadV1alpha1().VIPPools().Get(ctx, "demo", metav1.GetOptions{})
	if err != nil {
		return err
	}
	for _, condition := range pool.Status.Conditions {
		if condition.Type == "Ready" && condition.Status == metav1.ConditionTrue {
			return nil
		}
	}
	return errors.New("the pool is not Ready")
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
