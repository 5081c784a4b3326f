// Package outlier finds broken backends without any setting: the failures of clients raise a suspicion, and a probe decides.
//
// The package owns its probes, and sends none while no client fails. It changes no kernel state and moves no VIP: the
// caller plans and reports with the Findings. It does not see lost packets, a wrong MTU or wrong answers.
package outlier

import (
	"context"
	"errors"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/datapath/traffic"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

const (
	// clientLookupEvery is how often a port looks for its failing clients.
	clientLookupEvery = time.Minute
	// maxConcurrentProbes leaves most file descriptors to the health checks of users.
	maxConcurrentProbes = 256
)

// TrafficObserver counts the connections of backends, as traffic.Watcher does.
type TrafficObserver interface {
	Interval() time.Duration
	IsIdle() bool
	Look(now time.Time) ([]traffic.Observation, error)
	FailingClients() (map[model.Frontend][]netip.Addr, error)
}

// Config configures a Detector.
type Config struct {
	Traffic TrafficObserver
	// Notify is called after the Findings have changed. It must not block.
	Notify func()
	// Off reports whether the user forbids probes. Only faults with evidence of their own are confirmed then. Optional.
	Off func() bool
	// Probe is that of healthcheck.Config.
	Probe func(context.Context, model.Target) error
}

// Detector watches the ports of one node.
type Detector struct {
	config   Config
	findings atomic.Pointer[Findings]

	// Only Run uses these fields.
	checker          *healthcheck.Checker
	ports            map[model.Frontend]*port
	activePorts      []*port // see port.isActive
	probes           map[model.Target][]probedBackend
	lastSampleAt     time.Time
	lastSampleFailed bool // the last look had an error
}

// New returns a Detector, which does nothing before Run.
func New(config Config) *Detector {
	d := &Detector{config: config}
	d.findings.Store(&Findings{})
	return d
}

// IsOff reports whether the user forbids probes.
func (d *Detector) IsOff() bool { return d.config.Off != nil && d.config.Off() }

// Findings returns the same pointer for as long as nothing changes. Any goroutine may call it.
func (d *Detector) Findings() *Findings { return d.findings.Load() }

// Run works until the context ends, and waits for its probes.
func (d *Detector) Run(ctx context.Context) {
	results := make(chan probeResult)
	observe := func(target model.Target, _ time.Duration, err error) {
		select {
		case results <- probeResult{target, err}:
		case <-ctx.Done():
		}
	}
	d.checker = healthcheck.New(healthcheck.Config{Notify: func() {}, Observe: observe, Probe: d.config.Probe, MaxChecks: maxConcurrentProbes})
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { d.checker.Run(ctx) })
	clock := tick.From(ctx)
	next := clock.Next(d.config.Traffic.Interval())
	for {
		select {
		case <-ctx.Done():
			return
		case r := <-results:
			d.recordProbeResult(ctx, r)
		case <-next:
			d.sampleTraffic(ctx)
			next = clock.Next(d.config.Traffic.Interval())
		}
	}
}

func (d *Detector) recordProbeResult(ctx context.Context, r probeResult) {
	if errors.Is(r.err, healthcheck.ErrNotMade) {
		return
	}
	isNews := false
	for _, p := range d.probes[r.target] {
		if p.record(r, time.Now()) {
			isNews = true
		}
	}
	if isNews {
		klog.FromContext(ctx).Info("Probed a backend because client connections to it failed", "backend", r.target.Addr, "failure", r.err)
		d.decide(time.Now())
	}
}

// sampleTraffic reads the evidence of an interval.
func (d *Detector) sampleTraffic(ctx context.Context) {
	if len(d.activePorts) == 0 && d.config.Traffic.IsIdle() {
		return
	}
	now := time.Now()
	observations, errLook := d.config.Traffic.Look(now)
	before := d.ports
	d.ports = make(map[model.Frontend]*port, len(observations))
	d.activePorts = nil
	for _, seen := range observations {
		p := before[seen.Frontend()]
		if p == nil || p.Service != seen.Service {
			p = &port{}
		}
		p.observe(seen, d.lastSampleAt, now)
		d.ports[seen.Frontend()] = p
		if p.isActive(now) {
			d.activePorts = append(d.activePorts, p)
		}
	}
	d.lastSampleAt = now
	d.findSiblingPorts()
	err := errors.Join(errLook, d.findFailingClients(now))
	if err != nil && !d.lastSampleFailed {
		klog.FromContext(ctx).Error(err, "Cannot read connection statistics for outlier detection, will retry")
	}
	d.lastSampleFailed = err != nil
	d.decide(now)
}

func (d *Detector) findSiblingPorts() {
	type serviceAt struct {
		service types.NamespacedName
		vip     netip.Addr
	}
	groups := map[serviceAt][]*port{}
	for _, p := range d.activePorts {
		groups[serviceAt{p.Service, p.Frontend().Addr}] = nil
	}
	for frontend, p := range d.ports {
		key := serviceAt{p.Service, frontend.Addr}
		if group, isWanted := groups[key]; isWanted {
			groups[key] = append(group, p)
		}
	}
	for _, group := range groups {
		slices.SortFunc(group, comparePorts)
		for _, p := range group {
			p.siblings = group
		}
	}
}

func comparePorts(a, b *port) int { return a.Frontend().Compare(b.Frontend()) }

// findFailingClients finds a client for each port with unexplained failures. A name stays while it is true, because each change is
// a write to the API server.
func (d *Detector) findFailingClients(now time.Time) error {
	failingClients := sync.OnceValues(d.config.Traffic.FailingClients)
	for _, p := range d.activePorts {
		if !p.unexplainedFailures.Lasts() {
			p.failingClient, p.clientLookedUpAt = netip.Addr{}, time.Time{}
			continue
		}
		if !p.lastClientFailureAt.Equal(now) || now.Sub(p.clientLookedUpAt) < clientLookupEvery {
			continue
		}
		p.clientLookedUpAt = now
		byPort, err := failingClients()
		if err != nil {
			return err
		}
		if clients := byPort[p.Frontend()]; len(clients) > 0 && !slices.Contains(clients, p.failingClient) {
			p.failingClient = clients[0]
		}
	}
	return nil
}

// decide applies the rule to the open ports, starts and ends their probes, and publishes the findings.
func (d *Detector) decide(now time.Time) {
	d.probeSiblingPorts()
	slices.SortFunc(d.activePorts, comparePorts)
	isOff := d.IsOff()
	probes := map[model.Target][]probedBackend{}
	findings := &Findings{}
	for _, p := range d.activePorts {
		if isOff {
			p.restoreAll()
			p.dropSuspicions()
		}
		p.updateEjections(now)
		p.addProbes(probes)
		findings.add(p, now)
	}
	d.setProbes(probes)
	if !reflect.DeepEqual(findings, d.Findings()) {
		d.findings.Store(findings)
		d.config.Notify()
	}
}

// probeSiblingPorts probes the ports that could show a failing port to be unused.
func (d *Detector) probeSiblingPorts() {
	for _, p := range d.activePorts {
		other := p.unprobedSibling()
		if other == nil {
			continue
		}
		other.syncBackends()
		other.lastClientFailureAt = latest(other.lastClientFailureAt, p.lastClientFailureAt)
		other.probeHealthyBackends()
		if !slices.Contains(d.activePorts, other) {
			d.activePorts = append(d.activePorts, other)
		}
	}
}

func (d *Detector) setProbes(probes map[model.Target][]probedBackend) {
	wanted := map[model.Target]bool{}
	for target := range d.probes {
		wanted[target] = false
	}
	for target := range probes {
		wanted[target] = true
	}
	d.probes = probes
	d.checker.Change(wanted)
}
