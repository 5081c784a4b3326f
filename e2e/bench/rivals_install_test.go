package bench

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// installation has all that the comparison must know about a running product.
type installation struct {
	// agent and controller are names of processes, of which the kernel keeps 15 characters.
	agent, controller string
	controllerHosts   []string
	// addressAnnotation gives a Service its address if the product has no allocator.
	addressAnnotation string
	// stall stops the agent of a node for some time.
	stall func(node string, during time.Duration)
}

// install starts a product of rivals.sh. Without withIPVS, Fairlead leaves the packets to kube-proxy, as its rivals do.
func install(b *testing.B, s *scenario.Scenario, name string, withIPVS bool) installation {
	switch name {
	case "metallb":
		return installMetalLB(b, s, 0)
	case "metallb-400ms":
		return installMetalLB(b, s, 400*time.Millisecond)
	case "metallb-150ms":
		return installMetalLB(b, s, 150*time.Millisecond)
	case "kube-vip":
		return installKubeVIP(b, s, "")
	case "kube-vip-3s":
		return installKubeVIP(b, s, "--leaseDuration 3 --leaseRenewDuration 2 --leaseRetry 1")
	}
	if withIPVS || name == "fairlead-masquerade" {
		return installFairlead(b, s, v1alpha1.ForwardMasquerade)
	}
	return installFairlead(b, s, v1alpha1.ForwardServiceProxy)
}

// installFairlead adds a pool to the lab's installation.
func installFairlead(b *testing.B, s *scenario.Scenario, forwarding v1alpha1.Forwarding) installation {
	const pool = "{apiVersion: fairlead.dev/v1alpha1, kind: VIPPool, metadata: {name: lan}, spec: {addresses: [%s], forwarding: %s}}"
	applyManifests(b, s, fmt.Sprintf(pool, comparedPool, forwarding))
	installed := installation{agent: "fairlead-speake", controller: "fairlead-contro"}
	installed.stall = func(node string, during time.Duration) {
		must(b, s.Fault(b.Context(), cluster.FreezeSpeaker, node))
		time.Sleep(during)
		must(b, s.Fault(b.Context(), cluster.ThawSpeaker, node))
	}
	hosts, err := s.Hosts(b.Context())
	must(b, err)
	for _, host := range hosts {
		if host.Role == cluster.RoleController {
			installed.controllerHosts = append(installed.controllerHosts, host.Name)
		}
	}
	return installed
}

const metalLBNamespace = "metallb-system"

// installMetalLB keeps MetalLB's own timers if failoverTimeout is 0.
func installMetalLB(b *testing.B, s *scenario.Scenario, failoverTimeout time.Duration) installation {
	manifest, err := os.ReadFile(rivalFile("metallb-native.yaml"))
	must(b, err)
	// The lab's API server reaches no Service. So the pool comes before the webhook that would check it.
	isWebhook := func(document string) bool {
		return strings.Contains(document, "\nkind: ValidatingWebhookConfiguration")
	}
	applyManifests(b, s, slices.DeleteFunc(strings.Split(string(manifest), "\n---\n"), isWebhook)...)
	const object = "{apiVersion: metallb.io/v1beta1, kind: %s, metadata: {name: lan, namespace: " + metalLBNamespace + "}, spec: {%s}}"
	applyManifests(b, s, fmt.Sprintf(object, "IPAddressPool", "addresses: ["+comparedPool+"]"), fmt.Sprintf(object, "L2Advertisement", ""))
	applyManifests(b, s, string(manifest))
	if failoverTimeout > 0 {
		tuneMemberlist(b, s, failoverTimeout)
	}
	deployment, err := s.Core.AppsV1().Deployments(metalLBNamespace).Get(b.Context(), "controller", metav1.GetOptions{})
	must(b, err)
	controller := newRivalPod(b, s, metalLBNamespace, deployment.Spec.Template, topology.ControlPlane)
	controller.start(b)
	controller.fillVolumes(b) // the controller writes its own Secret
	installed := runDaemonSet(b, s, metalLBNamespace, "speaker")
	installed.controller = controller.program
	installed.controllerHosts = []string{topology.ControlPlane}
	return installed
}

// tuneMemberlist lets MetalLB give a node up after one probe and three intervals of suspicion. The file must have every key, so the
// other values are the defaults.
func tuneMemberlist(b *testing.B, s *scenario.Scenario, failoverTimeout time.Duration) {
	interval := failoverTimeout / 4
	text, err := json.Marshal(map[string]any{
		"ProbeInterval": interval.String(), "ProbeTimeout": (interval / 2).String(), "GossipInterval": interval.String(), "SuspicionMult": 3,

		"GossipNodes": 3, "IndirectChecks": 3, "RetransmitMult": 4, "SuspicionMaxTimeoutMult": 6, "AwarenessMaxMultiplier": 8,
		"TCPTimeout": "10s", "PushPullInterval": "30s", "GossipToTheDeadTime": "30s", "QueueCheckInterval": "30s",
		"HandoffQueueDepth": 1024, "UDPBufferSize": 1400, "DisableTcpPings": false, "EnableCompression": true,
		"GossipVerifyIncoming": true, "GossipVerifyOutgoing": true,
	})
	must(b, err)
	_, err = s.Core.CoreV1().ConfigMaps(metalLBNamespace).Create(b.Context(), &corev1.ConfigMap{
		Name: "metallb-memberlist-config", Data: map[string]string{"config.json": string(text)},
	}, metav1.CreateOptions{})
	must(b, err)
}

// installKubeVIP applies the manifests that kube-vip prints. Its allocator is another program, which does not run.
func installKubeVIP(b *testing.B, s *scenario.Scenario, flags string) installation {
	for _, args := range []string{"rbac", "daemonset --inCluster --services --arp --leaderElection --interface eth0 " + flags} {
		command := append([]string{rivalFile("kube-vip"), "manifest"}, strings.Fields(args)...)
		manifest, err := s.Output(b.Context(), topology.ControlPlane, command...)
		must(b, err)
		applyManifests(b, s, manifest)
	}
	installed := runDaemonSet(b, s, metav1.NamespaceSystem, "kube-vip-ds")
	installed.addressAnnotation = "kube-vip.io/loadbalancerIPs"
	return installed
}

// runDaemonSet starts a rival's agent on each node.
func runDaemonSet(b *testing.B, s *scenario.Scenario, namespace, name string) installation {
	daemons, err := s.Core.AppsV1().DaemonSets(namespace).Get(b.Context(), name, metav1.GetOptions{})
	must(b, err)
	pods := map[string]*rivalPod{}
	for _, node := range failoverNodes {
		pods[node] = newRivalPod(b, s, namespace, daemons.Spec.Template, node)
		pods[node].fillVolumes(b)
	}
	for _, pod := range pods {
		pod.start(b)
	}
	time.Sleep(reactionTime)
	stall := func(node string, during time.Duration) {
		pods[node].signals <- syscall.SIGSTOP
		time.Sleep(during)
		pods[node].signals <- syscall.SIGCONT
	}
	return installation{agent: pods[failoverNodes[0]].program, stall: stall}
}

func rivalFile(name string) string { return filepath.Join(os.Getenv("FAIRLEAD_RIVALS"), name) }

// applyManifests tries again after an error, because the API server serves a new CRD only after a moment.
func applyManifests(b *testing.B, s *scenario.Scenario, documents ...string) {
	file := filepath.Join(b.TempDir(), "manifests.yaml")
	must(b, os.WriteFile(file, []byte("---\n"+strings.Join(documents, "\n---\n")), 0o600))
	await(b, func() error {
		_, err := s.Output(b.Context(), topology.ControlPlane, "kubectl", "--kubeconfig", os.Getenv("KUBECONFIG"), "apply", "--server-side", "-f", file)
		return err
	})
}
