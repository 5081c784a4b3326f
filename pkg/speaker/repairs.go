package speaker

import (
	"context"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

const (
	// kernelCheckEvery is how often a node that serves clients checks the kernel for changes by other
	// programs. A repair takes less than a second: kernelCheckEvery, coalesceFor, and the time to read the
	// kernel state.
	kernelCheckEvery = 200 * time.Millisecond
	// idleCheckEvery is the same for any other node, and for the sysctls, which are about ten files.
	idleCheckEvery = time.Second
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
	config Config
	nodes  func() []*corev1.Node

	mu        sync.Mutex
	lastEvent map[datapath.Layer]time.Time
}

func newRepairReporter(config Config, nodes func() []*corev1.Node) *repairReporter {
	return &repairReporter{config: config, nodes: nodes, lastEvent: map[datapath.Layer]time.Time{}}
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
		if r.eventDue(layer) {
			r.config.Recorder.Event(r.node(), corev1.EventTypeWarning, found.Code, "node "+r.config.Node+": "+found.Sentence)
		}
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

// watchKernel checks regularly whether other programs changed the kernel state, and starts a
// repair.
func (s *Speaker) watchKernel(ctx context.Context) {
	clock := tick.From(ctx)
	for sysctlsDue := clock.Next(idleCheckEvery); ; {
		period := idleCheckEvery
		if s.servesClients.Load() {
			period = kernelCheckEvery
		}
		select {
		case <-ctx.Done():
			return
		case <-clock.Next(period):
		case <-s.repairNow:
			s.repairSysctls(ctx)
		}
		s.invalidateLayer(s.datapath.Check())
		select {
		case <-sysctlsDue:
			sysctlsDue = clock.Next(idleCheckEvery)
			s.repairSysctls(ctx)
		default:
		}
	}
}

// noteServing tells watchKernel whether packets of clients may come to this node.
func (s *Speaker) noteServing(outcome datapath.Outcome) {
	receives := func(vip *model.VIP) bool { return len(vip.DSRBackends) > 0 }
	serves := len(outcome.Bound)+len(outcome.Routed)+len(outcome.Table.TunnelEndpoints) > 0 ||
		slices.ContainsFunc(outcome.Table.VIPs, receives)
	if s.servesClients.Swap(serves) != serves {
		wake(s.repairNow)
	}
}

func (s *Speaker) repairSysctls(ctx context.Context) {
	repairs, err := s.datapath.RepairSysctls()
	s.repairs.report(ctx, repairs)
	if err != nil { // the next Apply fails in the same way and logs the error
		s.datapath.Invalidate(datapath.Layers...)
		s.Notify()
	}
}

// rpFilterUpdated restores the reverse path filters at once, because a strict one drops packets of clients. Those of
// tunnel devices are set together with the devices.
func (s *Speaker) rpFilterUpdated() {
	wake(s.repairNow)
	s.datapath.Invalidate(datapath.LayerAddresses)
	s.Notify()
}

// resync compares the whole kernel state with the plan. The slow reads happen outside the main
// loop, so that no takeover has to wait.
func (s *Speaker) resync(ctx context.Context) {
	if err := s.datapath.UpdateNotrack(); err != nil {
		klog.FromContext(ctx).Error(err, "All connections to VIPs pass conntrack")
	}
	s.datapath.Invalidate(datapath.LayerAddresses)
	s.interfacesChanged.Store(true)
	s.deadNodes.rerouted.Store(true)
	s.readNetworkPlugin(ctx)
	s.readMissingModule()
	wake(s.sourceIPs.wakeUp)
	s.Notify()
	s.invalidateLayer(s.datapath.Compare(ctx))
	s.readBlockedVIPs(ctx)
	if s.firewalls.report(ctx, s.repairs.node(), s.config.Recorder) {
		s.Notify()
	}
}

// invalidateLayer makes the next Apply read and repair a damaged layer. "" has no effect. A program
// that changed the nftables table may have changed every layer, so the speaker then invalidates all
// layers. After a change of IPVS alone the speaker does not read the nftables table, because
// reading a large table takes long.
func (s *Speaker) invalidateLayer(damaged datapath.Layer) {
	switch damaged {
	case "":
		return
	case datapath.LayerIPVS:
		s.datapath.Invalidate(datapath.LayerIPVS)
	default:
		s.datapath.Invalidate(datapath.Layers...)
	}
	s.Notify()
}
