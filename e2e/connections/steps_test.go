package connections

import (
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// The pods that are clients.
const (
	userPod   = "user"
	egressPod = "mail"
)

var nodes = []string{"n1", "n2", "n3"}

func (r *run) kubectl(args ...string) {
	r.t.Helper()
	r.kubectlWith("", args...)
}

func (r *run) kubectlWith(input string, args ...string) {
	r.t.Helper()
	command := exec.CommandContext(r.ctx, "kubectl", args...)
	command.Stdin = strings.NewReader(input)
	if out, err := command.CombinedOutput(); err != nil {
		r.t.Fatalf("kubectl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func (r *run) apply(objects string) {
	r.t.Helper()
	r.kubectlWith(objects, "apply", "-f", "-")
}

func (r *run) toJSON(text string) []byte {
	r.t.Helper()
	data, err := yaml.YAMLToJSON([]byte(text))
	r.must(err)
	return data
}

// patchService merges some fields into the spec of a Service.
func (r *run) patchService(m *mode, spec string) {
	r.t.Helper()
	_, err := r.Core.CoreV1().Services(scenario.Namespace).Patch(r.ctx, m.name, types.MergePatchType, r.toJSON("spec: {"+spec+"}"), metav1.PatchOptions{})
	r.must(err)
}

// patchPool merges some fields into the spec of a VIPPool.
func (r *run) patchPool(m *mode, spec string) {
	r.t.Helper()
	_, err := r.Fairlead.FairleadV1alpha1().VIPPools().Patch(r.ctx, m.name, types.MergePatchType, r.toJSON("spec: {"+spec+"}"), metav1.PatchOptions{})
	r.must(err)
}

// label sets a label of a node, as in "edge: 'yes'", or removes it, as in "edge: null".
func (r *run) label(node, label string) {
	r.t.Helper()
	_, err := r.Core.CoreV1().Nodes().Patch(r.ctx, node, types.MergePatchType, r.toJSON("metadata: {labels: {"+label+"}}"), metav1.PatchOptions{})
	r.must(err)
}

func (r *run) fault(kind cluster.FaultKind, target string) {
	r.t.Helper()
	r.must(r.Fault(r.ctx, kind, target))
}

func (r *run) shell(host, script string) string {
	r.t.Helper()
	out, err := r.Output(r.ctx, host, "sh", "-ec", script)
	r.must(err)
	return out
}

// addPod adds a pod with labels such as "app=web,tier=edge".
func (r *run) addPod(name, node, podLabels string) {
	r.t.Helper()
	set, err := labels.ConvertSelectorToLabelsMap(podLabels)
	r.must(err)
	_, err = r.AddPod(r.ctx, cluster.Pod{Name: name, Node: node, Labels: set, Listen: listens})
	r.must(err)
}

// removePods deletes pods that have no connections, when no kube-proxy uses them any longer.
func (r *run) removePods(names ...string) {
	r.t.Helper()
	for _, name := range names {
		r.must(r.SetPodReady(r.ctx, name, false))
	}
	r.awaitKubeProxy(names...)
	for _, name := range names {
		r.must(r.DeletePod(r.ctx, name))
	}
}

// awaitKubeProxy waits until no kube-proxy has a rule for some pods. On a busy machine, it follows the speakers by seconds.
func (r *run) awaitKubeProxy(pods ...string) {
	r.t.Helper()
	for _, node := range nodes {
		r.awaitRules(node, false, pods)
	}
}

// awaitRules waits until the kube-proxy of a node has rules for all addresses of some pods, or for none.
func (r *run) awaitRules(node string, want bool, pods []string) {
	r.t.Helper()
	const list = `{ nft list table ip kube-proxy && nft list table ip6 kube-proxy ||
  { iptables-save -t nat; ip6tables-save -t nat; }; } 2>/dev/null | grep -i dnat || true`
	r.until(func() error {
		rules := r.shell(node, list)
		for _, pod := range pods {
			if slices.ContainsFunc(r.addressesOf(pod), func(ip netip.Addr) bool { return scenario.ContainsAddress(rules, ip) != want }) {
				time.Sleep(500 * time.Millisecond)
				return fmt.Errorf("kube-proxy of %s has rules for %s: %v, want %v", node, pod, !want, want)
			}
		}
		return nil
	})
}

// serve starts a server on a host. It answers with the name of the host.
func (r *run) serve(host string) { r.servers[host] = r.Serve(r.root, host, listens...) }

// addHostPod starts a server on a node, and creates a Pod with the label app=host on the host's network for it.
func (r *run) addHostPod(node string) {
	r.t.Helper()
	r.serve(node)
	_, err := r.Core.CoreV1().Pods(scenario.Namespace).Create(r.ctx, &corev1.Pod{
		Name: "host-" + node, Labels: map[string]string{"app": "host"},
		Spec: corev1.PodSpec{
			NodeName: node, HostNetwork: true, AutomountServiceAccountToken: new(false), Containers: []corev1.Container{{Name: "server", Image: "lab"}},
		},
	}, metav1.CreateOptions{})
	r.must(err)
	r.setHostPodReady(node, corev1.ConditionTrue)
}

func (r *run) setHostPodReady(node string, ready corev1.ConditionStatus) {
	r.t.Helper()
	ips := r.addressesOf(node)
	status := fmt.Sprintf("status: {phase: Running, podIP: '%s', podIPs: [{ip: '%[1]s'}, {ip: '%s'}], conditions: [{type: Ready, status: '%s'}]}",
		ips[0], ips[1], ready)
	_, err := r.Core.CoreV1().Pods(scenario.Namespace).Patch(r.ctx, "host-"+node, types.MergePatchType, r.toJSON(status), metav1.PatchOptions{}, "status")
	r.must(err)
}

func (r *run) deleteHostPod(node string) {
	r.t.Helper()
	r.must(r.Core.CoreV1().Pods(scenario.Namespace).Delete(r.ctx, "host-"+node, *metav1.NewDeleteOptions(0)))
	r.servers[node].Stop()
}

// createModes creates the relay, and the pool and the Service of each mode. common has the fields of all pools.
func (r *run) createModes(common string) {
	r.t.Helper()
	r.kubectl("apply", "-k", "../../manifests/relay")
	var objects strings.Builder
	for _, m := range r.modes {
		objects.WriteString(m.objects(common))
	}
	r.apply(objects.String())
}

// startSpeakers starts the speakers of some nodes, and waits until they are ready, as a rolling update does.
func (r *run) startSpeakers(nodes ...string) {
	r.t.Helper()
	for _, node := range nodes {
		r.fault(cluster.StartSpeaker, node)
	}
	for _, node := range nodes {
		r.awaitSpeaker(node)
	}
}

func (r *run) awaitSpeaker(node string) {
	r.t.Helper()
	r.until(func() error {
		// curl waits between its attempts, which costs the guest less than new processes do.
		_, err := r.Output(r.ctx, node, "curl", "-sf", "--retry", "20", "--retry-delay", "1", "--retry-all-errors", "http://localhost:7473/readyz")
		if err != nil {
			return fmt.Errorf("the speaker of %s is not ready: %w", node, err)
		}
		return r.CheckHeartbeat(r.ctx, node)
	})
}

// deselect stops the speaker of a node for good, as "Clean a node" in the manual does, until reselect.
func (r *run) deselect(node string) {
	r.t.Helper()
	const avoid = `spec: {updateStrategy: {type: OnDelete}, template: {spec: {affinity: {nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution:
  {nodeSelectorTerms: [{matchExpressions: [{key: no-speaker, operator: DoesNotExist}]}]}}}}}}`
	_, err := r.Core.AppsV1().DaemonSets(scenario.SystemNamespace).Patch(r.ctx, "fairlead-speaker", types.StrategicMergePatchType,
		r.toJSON(avoid), metav1.PatchOptions{})
	r.must(err)
	r.label(node, "no-speaker: 'true'")
	r.fault(cluster.StopSpeaker, node)
}

func (r *run) reselect(node string) {
	r.t.Helper()
	r.label(node, "no-speaker: null")
	r.startSpeakers(node)
}

// retire switches a node off and deletes its Node. It returns the Node for join.
func (r *run) retire(node string) *corev1.Node {
	r.t.Helper()
	object, err := r.Core.CoreV1().Nodes().Get(r.ctx, node, metav1.GetOptions{})
	r.must(err)
	r.fault(cluster.ShutDownSpeaker, node)
	r.fault(cluster.PowerOff, node)
	r.must(r.Core.CoreV1().Nodes().Delete(r.ctx, node, metav1.DeleteOptions{}))
	object.ObjectMeta = metav1.ObjectMeta{Name: node, Labels: object.Labels, Annotations: object.Annotations}
	object.Spec.Unschedulable = false
	return object
}

// join creates a Node, and boots its machine. The Node becomes Ready when its speaker runs, and its kube-proxy knows some pods.
func (r *run) join(node *corev1.Node, pods ...string) {
	r.t.Helper()
	node.Status.Conditions = []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionFalse}}
	_, err := r.Core.CoreV1().Nodes().Create(r.ctx, node, metav1.CreateOptions{})
	r.must(err)
	r.fault(cluster.PowerOn, node.Name)
	r.awaitSpeaker(node.Name)
	r.awaitRules(node.Name, true, pods)
	r.must(r.SetShuttingDown(r.ctx, node.Name, false))
}
