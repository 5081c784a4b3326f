package speaker

import (
	"context"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/speaker/problems"
)

const (
	// repairEventInterval is the minimum time between two events about repairs of the same kernel layer, such as IPVS.
	// Another program that has changed the speaker's kernel state usually keeps doing so, and an event for each repair
	// would be too many.
	repairEventInterval = time.Minute
)

// repairReasons maps each layer of the kernel state to the reason of the event about its repair.
var repairReasons = map[datapath.Layer]*reason.Reason{
	datapath.LayerSysctls: reason.RepairedSysctls, datapath.LayerNFTables: reason.RepairedNFTables,
	datapath.LayerIPVS: reason.RepairedIPVS, datapath.LayerAddresses: reason.RepairedAddresses,
}

// kernelDriftReporter counts and logs the repairs of kernel state that another program has changed, and emits events. The events
// refer to the Node, because the cause is on the node and affects all its VIPs.
type kernelDriftReporter struct {
	config       Config
	listNodes    func() []*corev1.Node
	nodeProblems *problems.List

	mu                   sync.Mutex
	lastEventTimeByLayer map[datapath.Layer]time.Time
	// lastKubeProxyInterferenceAt is when the speaker last repaired a change that kube-proxy probably made.
	lastKubeProxyInterferenceAt time.Time
}

func newKernelDriftReporter(config Config, listNodes func() []*corev1.Node, nodeProblems *problems.List) *kernelDriftReporter {
	return &kernelDriftReporter{
		config: config, listNodes: listNodes, nodeProblems: nodeProblems, lastEventTimeByLayer: map[datapath.Layer]time.Time{},
	}
}

func (r *kernelDriftReporter) reportCorrectedDrift(ctx context.Context, repairs datapath.Repairs) {
	for _, layer := range datapath.Layers {
		repair, repaired := repairs[layer]
		if !repaired {
			continue
		}
		r.config.Metrics.kernelDriftCorrections.WithLabelValues(string(layer)).Inc()
		found := r.eventReasonFor(layer)
		klog.FromContext(ctx).
			Info("Repaired kernel state that another program changed", "layer", layer,
				"repairs", repair.Count, "first", repair.Example, "remedy", found.Sentence)
		if found == reason.RepairedBesideKubeProxy {
			r.reportKubeProxyInterference()
		}
		if r.rateLimitAllowsEvent(layer) {
			r.config.Recorder.Event(r.localNode(), corev1.EventTypeWarning, found.Code, "node "+r.config.Node+": "+found.Sentence)
		}
	}
}

const kubeProxyProblemKey = "kube-proxy"

func (r *kernelDriftReporter) reportKubeProxyInterference() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastKubeProxyInterferenceAt = time.Now()
	r.nodeProblems.Set(kubeProxyProblemKey, reason.Problem{Finding: reason.DamagedByKubeProxy.For()})
}

// clearKubeProxyInterferenceIfOld stops reporting that kube-proxy changes the speaker's IPVS state, once the last such repair is
// older than reason.DamageCountsFor.
func (r *kernelDriftReporter) clearKubeProxyInterferenceIfOld() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.lastKubeProxyInterferenceAt) >= reason.DamageCountsFor {
		r.nodeProblems.Clear(kubeProxyProblemKey)
	}
}

// rateLimitAllowsEvent reports whether an event about the repair of a kernel layer may be emitted now, and if so, records the
// time.
func (r *kernelDriftReporter) rateLimitAllowsEvent(layer datapath.Layer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if last, reported := r.lastEventTimeByLayer[layer]; reported && now.Sub(last) < repairEventInterval {
		return false
	}
	r.lastEventTimeByLayer[layer] = now
	return true
}

func (r *kernelDriftReporter) eventReasonFor(layer datapath.Layer) *reason.Reason {
	if layer == datapath.LayerIPVS {
		interfaces, err := r.config.Kernel.Addresses.Interfaces()
		if err == nil && hasKubeProxyIPVSDevice(interfaces) {
			return reason.RepairedBesideKubeProxy
		}
	}
	return repairReasons[layer]
}

// localNode returns the speaker's Node, or an object with only the name if the Node is unknown.
func (r *kernelDriftReporter) localNode() *corev1.Node {
	for _, node := range r.listNodes() {
		if node.Name == r.config.Node {
			return node
		}
	}
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: r.config.Node}}
}
