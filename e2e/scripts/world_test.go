package scripts

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller"
	"github.com/fairlead/fairlead/pkg/model/tick"
)

const namespace = "fairlead-system"

// world is the cluster of one script, with its network and its client.
type world struct {
	ctx     context.Context
	store   *store
	running sync.WaitGroup
	changed atomic.Pointer[chan struct{}] // closed at the next change of the store or of a fault

	mu                  sync.Mutex
	nodes               []*node
	controllers         []*process
	events              []string
	failures            []error  // of processes
	candidates          int      // the flag of speakers that start
	flags               []string // their other flags
	verbosity           int      // of their logs
	strictConntrack     []string // the nodes on which nf_conntrack_tcp_loose is 0
	twoNetworks         bool     // set before the first node
	apiDown             bool
	controlPlaneNodes   []*node   // have the API servers and the members of etcd; none: these run elsewhere
	apiSilentUntil      time.Time // all connections lead to a dead API server
	watchesStaleUntil   time.Time // only the watches do
	writeDelay          time.Duration
	loss                float64       // the share of lost packets on the LAN
	jitter              time.Duration // the longest delay of a packet
	random              *rand.Rand
	foreignAddresses    map[netip.Addr]bool       // addresses of another host on the LAN
	silentBackends      map[netip.Addr]bool       // backends that do not answer
	firewalledAddresses map[netip.Addr]bool       // all firewalls have a rule against them, which stops no packet
	podsWithPolicy      map[netip.Addr]bool       // pods that answer no checks of other nodes
	dropsPassed         []string                  // the nodes whose own firewall drops the packets that they pass on
	isDeadNodePort      func(netip.AddrPort) bool // set by a stage, which has kube-proxy
	filteredClients     map[netip.Addr]bool       // the switch drops their packets if a node sends them
	router              router
	lanSwitch           networkSwitch
	client              client
}

func newWorld(ctx context.Context) *world {
	w := &world{
		ctx: ctx, random: rand.New(rand.NewPCG(1, 2)), foreignAddresses: map[netip.Addr]bool{}, silentBackends: map[netip.Addr]bool{},
		client: newClient(), lanSwitch: newNetworkSwitch(), candidates: 16,
	}
	w.store = &store{notify: w.notify, objects: map[objectKey]*object{}}
	w.changed.Store(new(make(chan struct{})))
	return w
}

func (w *world) notify() { close(*w.changed.Swap(new(make(chan struct{})))) }

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// changeAndNotify changes a fault, and wakes all who wait.
func (w *world) changeAndNotify(f func()) {
	w.locked(f)
	w.notify()
}

// killAll kills all processes.
func (w *world) killAll() {
	for _, n := range w.nodes {
		n.kill()
	}
	for _, c := range w.controllers {
		c.kill()
	}
	w.running.Wait()
}

// process is a speaker or a controller. The world's mu guards its flags.
type process struct {
	*world
	node               *node // nil for a controller
	name               string
	stop               context.CancelFunc // like SIGTERM
	frozen, dead       bool
	ticklesWhileFrozen bool // its tickles go on while it is frozen
}

var errDead = errors.New("the process has ended")

// spawn returns a new process and its context.
func (w *world) spawn(name string, n *node) (*process, context.Context) {
	logger := klog.Background()
	if n != nil {
		logger = newLogger(w.verbosity)
	}
	ctx, stop := context.WithCancel(klog.NewContext(w.ctx, logger.WithName(name)))
	return &process{world: w, node: n, name: name, stop: stop}, tick.Share(ctx)
}

// kill ends all effects of a process at once. Its goroutines end later.
func (p *process) kill() {
	p.changeAndNotify(func() { p.dead = true })
	p.stop()
}

// isRunning reports whether the process has effects.
func (p *process) isRunning() (runs bool) {
	p.locked(func() { runs = !p.frozen && !p.dead })
	return runs
}

// await waits until the process runs and a condition holds. The caller must hold no mutex, because the
// virtual clock stands still while a goroutine waits for one.
func (p *process) await(ctx context.Context, condition func() bool) error {
	for {
		changed, dead, ready := *p.changed.Load(), false, false
		p.locked(func() { dead, ready = p.dead, !p.frozen && condition() })
		switch {
		case dead:
			return errDead
		case ready:
			return ctx.Err()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// waitWhileFrozen returns when the process is not frozen.
func (p *process) waitWhileFrozen() { _ = p.await(context.Background(), func() bool { return true }) }

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}

// recordExit records the result of a process that nobody killed.
func (p *process) recordExit(err error) {
	p.locked(func() {
		if err != nil && !p.dead {
			p.failures = append(p.failures, fmt.Errorf("%s ended: %w", p.name, err))
		}
	})
}

// Event records an event.
func (p *process) Event(about runtime.Object, kind, reason, message string) {
	p.locked(func() {
		if !p.dead {
			p.events = append(p.events, fmt.Sprintf("%s: %s %s: %s", must(meta.Accessor(about)).GetName(), kind, reason, message))
		}
	})
}

func (p *process) Eventf(about runtime.Object, kind, reason, format string, args ...any) {
	p.Event(about, kind, reason, fmt.Sprintf(format, args...))
}

func (p *process) AnnotatedEventf(about runtime.Object, _ map[string]string, kind, reason, format string, args ...any) {
	p.Eventf(about, kind, reason, format, args...)
}

// startController starts a replica of the controller, which also reads the ConfigMap default/vips.
func (w *world) startController() {
	p, ctx := w.spawn(fmt.Sprint("controller-", len(w.controllers)+1), nil)
	clients := p.clients()
	c := must(controller.New(controller.Config{
		Core: clients.Core, Fairlead: clients.Fairlead, Recorder: p, Registry: prometheus.NewRegistry(),
		Rules: viprequest.Rules{Class: viprequest.DefaultClass, Classless: true}, SpeakerNamespace: namespace,
		ConfigMaps: []controller.ConfigMapSource{{Namespace: "default", Name: "vips"}},
		Election:   &controller.Election{Client: clients.Core, Namespace: namespace, Name: "fairlead-controller", Identity: p.name},
	}))
	w.controllers = append(w.controllers, p)
	w.running.Go(func() {
		_ = c.Run(ctx) // a leader ends when it loses the API server, and pass starts the next as kubelet would
		p.kill()
	})
}

// step is the time between two looks of the client.
const step = 10 * time.Millisecond

// advanceTime lets time pass. The client looks whenever all goroutines rest.
func (w *world) advanceTime(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		w.advanceOneStep(step)
	}
}

func (w *world) advanceOneStep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	w.locked(w.probeVIPs)
	w.locked(w.runPeriodicTasks)
	if !slices.ContainsFunc(w.controllers, (*process).isRunning) {
		w.startController()
	}
}

// runPeriodicTasks does the regular work of the switch and of Kubernetes. The caller holds mu.
func (w *world) runPeriodicTasks() {
	w.trackDevices()
	if w.hasAPI() {
		w.store.collectGarbage()
	}
}
