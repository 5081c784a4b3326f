// Package drain tracks connection draining: backends that get no new connections but keep their established ones. It
// counts their connections in IPVS, and probes pods that may be gone. Package plan uses the results to decide when to
// remove a backend.
//
// A standby does not know the holder's connections, so it keeps a draining backend until the deadline. The scheduler mh
// then chooses the same backends on both nodes.
package drain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/plan"
)

// connectionCountEvery is how often the speaker counts the connections of draining backends. A longer interval only
// removes drained backends later, which does not affect clients. A shorter one costs more IPVS requests.
const connectionCountEvery = time.Second

// Tracker records the backends of the last plan, and since when each has been draining or down. It also detects when
// the last connection of a draining backend has closed. After a restart, the speaker reads the backends from the
// kernel, and all drain timers start again.
type Tracker struct {
	ipvs          datapath.IPVS
	dsrAddresses  func() ([]netip.Addr, error)
	probe         func(context.Context, model.Target) error
	failedNodes   func(context.Context, []string) map[string]bool
	notify        func()
	recorder      Recorder
	drainingGauge prometheus.Gauge

	loaded bool

	mu                 sync.Mutex
	planned            model.VIPs // the VIPs of the last plan, or those in the kernel before the first plan
	draining           map[backendKey]*backendState
	synServices        synServices
	drainEnded         bool // a drain has finished since planRound last changed
	planRound          int
	planRoundStartedAt time.Time

	lastDrains   []plan.Drain // lastDrains and lastBindings are the arguments of the last Update
	lastBindings []model.Binding
}

// backendKey identifies a backend of a frontend.
type backendKey struct {
	frontend model.Frontend
	backend  netip.AddrPort
}

// backendState is the state of a backend that is draining or down.
type backendState struct {
	since time.Time
	// canCountConnections is true if the backend is draining and all its connections pass through this node, which
	// holds the VIP.
	canCountConnections bool
	connections         int // open connections at the last count
	drained             bool
	podPhase            plan.PodListingState
	proxyProtocol       model.ProxyProtocol // the PROXY protocol version that the backend expects
	presence            healthcheck.Presence
	// refusalLimit is how long a pod on the host network may refuse the probes, or 0 for a pod with its own address.
	refusalLimit time.Duration
	nodeToCheck  string // see plan.Drain.NodeToCheck
}

// Recorder records Kubernetes events, like client-go's record.EventRecorder.
type Recorder interface {
	Event(object runtime.Object, kind, reason, message string)
}

// Config configures a Tracker.
type Config struct {
	IPVS datapath.IPVS
	// DSRAddresses returns the VIPs that the node has as a backend with direct server return.
	DSRAddresses func() ([]netip.Addr, error)
	Recorder     Recorder
	// Draining is set to the number of draining backends.
	Draining prometheus.Gauge
	// Notify is called when a drain has ended. It must not block.
	Notify func()
	// FailedNodes returns those of the given nodes that show no sign of life. It may block for a second.
	FailedNodes func(ctx context.Context, nodes []string) map[string]bool
	// Probe replaces the real TCP connections to draining pods. Only tests set it.
	Probe func(context.Context, model.Target) error
}

// NewTracker returns a Tracker. It does not count connections until Run is called.
func NewTracker(config Config) *Tracker {
	d := &Tracker{
		ipvs: config.IPVS, dsrAddresses: config.DSRAddresses, probe: connectToPod, notify: config.Notify,
		failedNodes: config.FailedNodes, recorder: config.Recorder, drainingGauge: config.Draining,
		draining: map[backendKey]*backendState{},
	}
	if config.Probe != nil {
		d.probe = config.Probe
	}
	return d
}

// Load reads the backends that the previous speaker process left in the kernel. Only the reconcile goroutine may call
// Load, Progress and Update.
func (d *Tracker) Load() error {
	if d.loaded {
		return nil
	}

	services, err := d.ipvs.VirtualServices()
	if err != nil {
		return err
	}
	addresses, err := d.dsrAddresses()
	if err != nil {
		return err
	}

	balanced := model.Serving(services...)
	received := model.Map(addresses, func(addr netip.Addr) *model.VIP {
		vip := *cmp.Or(balanced.Find(addr), &model.VIP{Addr: addr})
		vip.DSRBackends = []model.DSRBackend{{Frontend: model.Frontend{Addr: addr}}}
		return &vip
	})

	d.mu.Lock()
	defer d.mu.Unlock()
	d.planned = balanced.With(received...)
	d.loaded = true
	d.synServices = synServicesIn(services)
	return nil
}

// Planned returns the VIPs of the last plan. Before the first plan, it returns the VIPs that Load found in the kernel.
func (d *Tracker) Planned() model.VIPs {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.planned
}

// Progress returns how long a backend has been draining, and whether its last connection has closed. It implements
// plan.Snapshot.DrainProgress.
func (d *Tracker) Progress(item plan.Drain) (since time.Duration, empty bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	known := d.draining[backendKey{item.Frontend, item.Backend}]
	if known == nil {
		return 0, false
	}
	gone := item.Pod == plan.PodUnlisted && known.podPhase == plan.PodTerminating
	if item.LastsWhilePodExists && (known.canCountConnections || item.TrafficEntersAtAnyNode) {
		return 0, known.drained || gone
	}
	return time.Since(known.since), known.drained || gone
}

// LongTerminating returns the pods that have been terminating for at least plan.ArrivalPeriod. After a VIP has moved,
// idle clients are sent a TCP ACK that prompts them to send a packet (package tickle). The clients of these pods get no
// such ACK, because the VIP's new node would not forward their connections to the pods.
func (d *Tracker) LongTerminating() map[netip.Addr]bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	pods := map[netip.Addr]bool{}
	for key, backend := range d.draining {
		if backend.podPhase == plan.PodTerminating && time.Since(backend.since) >= plan.ArrivalPeriod {
			pods[key.backend.Addr()] = true
		}
	}
	return pods
}

// NextRound returns a counter, and the planner reconsiders the draining backends only when the counter has changed. It
// increases when a drain has finished, and otherwise at most once per connectionCountEvery. The limit is needed because
// a rolling update leaves thousands of draining backends, too many to plan again at every event.
func (d *Tracker) NextRound() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now := time.Now(); d.drainEnded || d.planRound == 0 || now.Sub(d.planRoundStartedAt) >= connectionCountEvery {
		d.drainEnded = false
		d.planRoundStartedAt = now
		d.planRound++
	}
	return d.planRound
}

// Update records the draining backends of a plan that has been applied. It emits an event for each backend that still
// had open connections when its drain timed out.
func (d *Tracker) Update(vips []*v1alpha1.VIP, bound []model.Binding, result plan.Result) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.planned = result.State.VIPs
	d.synServices = d.synServices.updatedFor(result)

	if slices.Equal(d.lastDrains, result.Draining) && slices.Equal(d.lastBindings, bound) &&
		len(result.Overdue) == 0 {
		return
	}

	d.lastDrains = result.Draining
	d.lastBindings = bound
	before := d.draining
	d.draining = make(map[backendKey]*backendState, len(result.Draining))
	draining := 0

	for _, item := range result.Draining {
		key := backendKey{item.Frontend, item.Backend}
		known := before[key]
		if known == nil {
			known = &backendState{since: time.Now()}
		}
		known.canCountConnections = model.Binds(bound, item.Frontend.Addr) && !item.FailedHealthCheck && !item.TrafficEntersAtAnyNode
		known.podPhase = item.Pod
		known.nodeToCheck = item.NodeToCheck
		known.refusalLimit = 0
		if item.OnHostNetwork && item.Pod == plan.PodUnlisted {
			known.refusalLimit = item.Limit
		}
		known.proxyProtocol = d.planned.Find(item.Frontend.Addr).ProxyProtocolOf(item.Frontend)
		d.draining[key] = known
		if !item.FailedHealthCheck {
			draining++
		}
	}
	d.drainingGauge.Set(float64(draining))

	for _, item := range result.Overdue {
		if known := before[backendKey{item.Frontend, item.Backend}]; known != nil && known.canCountConnections &&
			known.connections > 0 {
			d.reportDrainTimeout(vips, item, known.connections)
		}
	}
}

// reportDrainTimeout emits an event for a backend that was removed while it had open connections.
func (d *Tracker) reportDrainTimeout(vips []*v1alpha1.VIP, item plan.Drain, connections int) {
	address := item.Frontend.Addr.String()
	i := slices.IndexFunc(vips, func(vip *v1alpha1.VIP) bool { return vip.Spec.Address == address })
	if i < 0 {
		return
	}

	d.recorder.Event(
		vips[i],
		corev1.EventTypeWarning,
		v1alpha1.VIPReasonDrainEnded,
		fmt.Sprintf(
			"backend %s was removed from port %d/%s with %d connections still open, because drainSeconds (%.0f) expired",
			item.Backend,
			item.Frontend.Port,
			item.Frontend.Proto,
			connections,
			item.Limit.Seconds(),
		),
	)
}

// countPauseFactor limits the share of time spent counting connections: after a count that took one second, Run pauses
// for ten. Each count reads all backends of a frontend, and IPVS handles only one request at a time.
const countPauseFactor = 10

// Run counts connections until the context ends.
func (d *Tracker) Run(ctx context.Context) {
	var notBefore time.Time
	for range tick.Every(ctx, connectionCountEvery, nil) {
		started := time.Now()
		if started.Before(notBefore) {
			continue
		}
		if err := errors.Join(d.countConnections(), d.pruneIdleSYNServices()); err != nil {
			klog.FromContext(ctx).Error(err,
				"Cannot count open connections, so backends drain until drainSeconds expires")
		}
		notBefore = time.Now().Add(countPauseFactor * time.Since(started))
	}
}

// countConnections reads the connection counts from IPVS, but only for frontends that have draining backends.
func (d *Tracker) countConnections() error {
	d.mu.Lock()
	frontends := map[model.Frontend]bool{}
	for key, backend := range d.draining {
		if backend.canCountConnections && !backend.drained {
			frontends[key.frontend] = true
		}
	}
	d.mu.Unlock()

	for frontend := range frontends {
		counts, err := d.connectionsOfPort(frontend)
		if err != nil {
			return err
		}
		if d.setCounts(frontend, counts) {
			d.notify()
		}
	}
	return nil
}

// setCounts stores the connection counts of a frontend's backends, and reports whether a backend's last connection has
// closed.
func (d *Tracker) setCounts(frontend model.Frontend, counts map[netip.AddrPort]int) (ended bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for key, backend := range d.draining {
		connections, there := counts[key.backend]
		counted := there && key.frontend == frontend
		if !counted || !backend.canCountConnections || backend.drained {
			continue
		}
		backend.connections = connections
		if connections == 0 {
			backend.drained = true
			d.drainEnded = true
			ended = true
		}
	}
	return ended
}
