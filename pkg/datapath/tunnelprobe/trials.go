// Package tunnelprobe finds out whether packets in tunnels reach this node, and how large they may be.
//
// A trial needs a partner: another node that sends packets in tunnels to this node. The partner sends one
// packet of full size for each frontend of the trial. Each packet looks like the first packet of a client.
// This node's kernel records how far the packet comes, and drops the packet right before IPVS
// (pkg/datapath/nftables/rules/trial.nft). This node also sends an answer with the VIP as source. The partner's kernel
// records the arrival of the answer. For TCP the answer is a SYN-ACK, and a client's ACK follows: see handshake.go.
//
// A trial counts only if the partner confirms that the packets were sent. So a slow node keeps its tunnels.
// A node runs one trial at a time for each address family, however large the cluster is.
//
// The package also splits IPv6 datagrams that leave a tunnel too large for a pod.
package tunnelprobe

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// tryEvery is the pause between two trials of a node with backends. A node without backends tries
	// every idleEvery, so that the first backend finds a result.
	tryEvery, idleEvery = 2 * time.Second, 30 * time.Second
	// idleFirst is the pause before the first trial of a node without backends. The nodes are still
	// programming the VIP that needs the tunnels, and a partner without the VIP sends nothing.
	idleFirst = 500 * time.Millisecond
	// hurryEvery is the pause while a family has no result, or its partners are silent.
	hurryEvery = 100 * time.Millisecond
)

// Config configures Trials.
type Config struct {
	// Node is the name of this node, and Port the UDP port of the speakers.
	Node string
	Port int
	// Tell sends a note to the speaker of a node, which passes it to Told. Nil: there is no port, and all
	// tunnels count as working.
	Tell func(node string, note json.RawMessage)
	// Disabled makes all tunnels to this node count as working. The node still is a partner of others.
	Disabled bool
	// ProbePassed reports whether the kernel has seen the packet with a number at a step.
	ProbePassed func(step model.ProbeStep, number uint32) (bool, error)
	// Way returns the MTU and the source address of the route to another host, or 0.
	Way func(to netip.Addr) (mtu int, source netip.Addr)
	// Send sends a packet with its IP header.
	Send func(packet []byte) error
	// Changed is called after Result has changed. Failed is called when a packet of a trial is lost for the
	// first time: another program may have changed the kernel's state. Both must not block.
	Changed, Failed func()
}

// Cluster tells what the speaker knows about other nodes. Any goroutine may call the methods.
type Cluster interface {
	// Entries returns the nodes at which the packets of clients for a VIP enter the cluster.
	Entries(vip netip.Addr) []string
	// Partners returns the other nodes whose speakers live and take part in trials, sorted.
	Partners() []string
	// Addresses returns the addresses of a node, preferred ones first.
	Addresses(node string) []netip.Addr
	// LivedSince reports whether the speaker of a node has shown any sign of life within a time.
	LivedSince(node string, within time.Duration) bool
}

// Result is what the trials have shown.
type Result struct {
	// Probed4 and Probed6 say that the family has a result.
	Probed4, Probed6 bool
	TunnelFailures   model.TunnelFailures
	TunnelMTU        model.TunnelMTU
}

// Probed reports whether the family of an address has a result.
func (r *Result) Probed(addr netip.Addr) bool {
	return addr.Is4() && r.Probed4 || addr.Is6() && r.Probed6
}

// Open reports whether an address of this node takes packets in tunnels for some frontend.
func (r *Result) Open(end netip.Addr) bool {
	return r.Probed(end) && !slices.ContainsFunc(r.TunnelFailures, func(c model.TunnelFailure) bool {
		return c.IPv6 == end.Is6() && len(c.Frontends) == 0
	})
}

// Prober tries the tunnels to this node, and is a partner in the trials of other nodes.
type Prober struct {
	config   Config
	work     atomic.Pointer[work]
	result   atomic.Pointer[Result]
	requests chan told[*request]
	toldAt   atomic.Pointer[time.Time] // when the last reply came, even a late one
	lanes    [2]lane                   // IPv4 and IPv6

	mu sync.Mutex // held while the result changes
}

// lane is the goroutine of one address family.
type lane struct {
	wake    chan struct{}
	replies chan told[*reply]
}

// New returns Trials that do nothing before Run.
func New(config Config) *Prober {
	t := &Prober{config: config, requests: make(chan told[*request], 256)}
	for i := range t.lanes {
		t.lanes[i] = lane{make(chan struct{}, 1), make(chan told[*reply], 16)}
	}
	t.work.Store(&work{})
	t.result.Store(&Result{})
	t.toldAt.Store(&time.Time{})
	return t
}

func (t *Prober) lane(is6 bool) lane {
	if is6 {
		return t.lanes[1]
	}
	return t.lanes[0]
}

// Set passes the content of the node's nftables table. It does not block.
func (t *Prober) Set(table model.NodeState, cluster Cluster) {
	t.work.Store(&work{table, cluster})
	for _, l := range t.lanes {
		offer(l.wake, struct{}{})
	}
}

// Result returns the latest result. The caller must not change it.
func (t *Prober) Result() *Result { return t.result.Load() }

// IsPartner reports whether this node is a partner in the trials of others.
func (t *Prober) IsPartner() bool { return t.config.Tell != nil }

// IsDisabled reports whether the tunnels to this node count as working without a trial.
func (t *Prober) IsDisabled() bool { return t.config.Disabled }

// Run works until the context ends.
func (t *Prober) Run(ctx context.Context) {
	var jobs sync.WaitGroup
	jobs.Go(func() { t.follow(ctx, false) })
	jobs.Go(func() { t.follow(ctx, true) })
	t.serve(ctx)
	jobs.Wait()
}

// follow runs the trials of a family until the context ends.
func (t *Prober) follow(ctx context.Context, is6 bool) {
	f, splitter := &family{}, &splitter{trials: t}
	defer splitter.stop()
	for ctx.Err() == nil {
		w := t.work.Load()
		end, served := w.end(is6), w.hasBackends(is6)
		if end != f.end {
			waits := end.IsValid() && !f.end.IsValid()
			f = (&family{end: end})
			if waits {
				f.due = time.Now().Add(idleFirst)
			}
		}
		if served && !f.served || !time.Now().Before(f.due) {
			pause := idleEvery
			if end.IsValid() && !t.try(ctx, w, f) {
				pause = hurryEvery
			} else if served {
				pause = tryEvery
			}
			f.served, f.due = served, time.Now().Add(pause)
			if is6 {
				splitter.adjust(ctx)
			}
			t.publish(f, is6, splitter.from)
		}
		sleep(ctx, nil, hurryEvery/5) // a busy cluster changes the work all the time
		sleep(ctx, t.lane(is6).wake, time.Until(f.due))
	}
}

// publish puts the state of a family into the result.
func (t *Prober) publish(f *family, is6 bool, split int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last := t.result.Load()
	next := *last
	others := slices.DeleteFunc(slices.Clone(last.TunnelFailures), func(c model.TunnelFailure) bool { return c.IPv6 == is6 })
	if is6 {
		next.Probed6, next.TunnelMTU.MTU6, next.TunnelMTU.FragmentFrom = f.tried, f.mtu, split
		next.TunnelFailures = slices.Concat(others, f.closures())
	} else {
		next.Probed4, next.TunnelMTU.MTU4 = f.tried, f.mtu
		next.TunnelFailures = slices.Concat(f.closures(), others)
	}
	if !reflect.DeepEqual(last, &next) {
		t.result.Store(&next)
		t.config.Changed()
	}
}

// sleep returns after a time, a signal or the end of the context.
func sleep(ctx context.Context, signal <-chan struct{}, most time.Duration) {
	timer := time.NewTimer(most)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-signal:
	case <-timer.C:
	}
}

func (t *Prober) silentPartner(node string) string {
	return fmt.Sprintf("the tunnels cannot be tried, because the speaker of node %s lives and does not answer: "+
		"open UDP port %d between the nodes", node, t.config.Port)
}
