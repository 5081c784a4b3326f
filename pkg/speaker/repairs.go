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
	// repairEventEvery is the shortest time between two events about one layer. A program that
	// damages a layer often does so all day.
	repairEventEvery = time.Minute
)

// repairReasons has the reason for each layer.
var repairReasons = map[datapath.Layer]*reason.Reason{
	datapath.LayerSysctls: reason.RepairedSysctls, datapath.LayerNFTables: reason.RepairedNFTables,
	datapath.LayerIPVS: reason.RepairedIPVS, datapath.LayerAddresses: reason.RepairedAddresses,
}

// repairReporter counts and logs the repairs of kernel state after changes by other programs, and
// makes events. The events are about the Node, because the cause is on the node and the damage
// affects all VIPs there.
type repairReporter struct {
	config   Config
	nodes    func() []*corev1.Node
	problems *problems.List

	mu        sync.Mutex
	lastEvent map[datapath.Layer]time.Time
	damagedAt time.Time // by kube-proxy
}

func newRepairReporter(config Config, nodes func() []*corev1.Node, list *problems.List) *repairReporter {
	return &repairReporter{config: config, nodes: nodes, problems: list, lastEvent: map[datapath.Layer]time.Time{}}
}

func (r *repairReporter) report(ctx context.Context, repairs datapath.Repairs) {
	for _, layer := range datapath.Layers {
		repair, repaired := repairs[layer]
		if !repaired {
			continue
		}
		r.config.Metrics.repairs.WithLabelValues(string(layer)).Inc()
		found := r.reasonFor(layer)
		klog.FromContext(ctx).
			Info("Repaired kernel state that another program changed", "layer", layer,
				"repairs", repair.Count, "first", repair.Example, "remedy", found.Sentence)
		if found == reason.RepairedBesideKubeProxy {
			r.reportKubeProxy()
		}
		if r.eventDue(layer) {
			r.config.Recorder.Event(r.node(), corev1.EventTypeWarning, found.Code, "node "+r.config.Node+": "+found.Sentence)
		}
	}
}

const topicKubeProxy = "kube-proxy"

func (r *repairReporter) reportKubeProxy() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.damagedAt = time.Now()
	r.problems.Set(topicKubeProxy, reason.Problem{Finding: reason.DamagedByKubeProxy.For()})
}

// expire ends the problem with kube-proxy when its damage has stopped.
func (r *repairReporter) expire() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.damagedAt) >= reason.DamageCountsFor {
		r.problems.Clear(topicKubeProxy)
	}
}

// eventDue reports whether a new event about a layer is due.
func (r *repairReporter) eventDue(layer datapath.Layer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if last, reported := r.lastEvent[layer]; reported && now.Sub(last) < repairEventEvery {
		return false
	}
	r.lastEvent[layer] = now
	return true
}

func (r *repairReporter) reasonFor(layer datapath.Layer) *reason.Reason {
	if layer == datapath.LayerIPVS {
		interfaces, err := r.config.Kernel.Addresses.Interfaces()
		if err == nil && hasKubeProxyDevice(interfaces) {
			return reason.RepairedBesideKubeProxy
		}
	}
	return repairReasons[layer]
}

// node returns the speaker's Node, or an object with only the name if the Node is unknown.
func (r *repairReporter) node() *corev1.Node {
	for _, node := range r.nodes() {
		if node.Name == r.config.Node {
			return node
		}
	}
	return &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: r.config.Node}}
}
