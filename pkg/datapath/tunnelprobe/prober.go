// Package tunnelprobe finds out whether IPIP and IPv6-in-IPv6 packets reach this node, and measures the MTU of
// these tunnels. Forwarding Tunnel and Transparent (DSR) depend on them.
//
// A tunnel probe needs a partner: another node that sends encapsulated packets to this node. The probes run in
// rounds. In a round the partner sends one packet of full size for each of some frontends. Each packet looks like
// the first packet of a client. This node's kernel records how far the packet gets, and drops it right before IPVS
// (pkg/datapath/nftables/rules/tunnel-probe.nft). This node also sends an answer with the VIP as source, and the
// partner's kernel records its arrival. For TCP the answer is a SYN-ACK, and a client's ACK follows: see
// handshake.go.
//
// A round counts only if the partner confirms that the packets were sent, so a slow partner does not make the tunnels
// look broken. A node runs one round at a time for each IP family, however large the cluster is.
//
// These packets have at most 1,500 bytes. Jumbo frames have probes of their own: see jumbo.go.
//
// The package also fragments IPv6 datagrams that leave a tunnel too large for a pod: see fragment.go.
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
	// probeInterval is the pause between two rounds of tunnel probes on a node with backends. A shorter pause puts more
	// load on the nodes that send the probe packets, and a longer one detects a broken tunnel later. A node without
	// backends probes every idleInterval, so that a result is ready when it gets its first backend.
	probeInterval, idleInterval = 2 * time.Second, 30 * time.Second
	// idleStartDelay is the pause before a node without backends first probes its tunnels. An earlier probe would be
	// wasted, because the other nodes are still programming the VIP, and they send no probe packets for a VIP that they
	// do not know.
	idleStartDelay = 500 * time.Millisecond
	// retryInterval is the pause between two rounds while an IP family does not have a result yet, or the partner nodes
	// do not reply.
	retryInterval = 100 * time.Millisecond
)

// Config configures a Prober.
type Config struct {
	// Node is the name of this node, and Port the UDP port of the speakers.
	Node string
	Port int
	// SendMessage sends a message to the speaker of a node, which passes it to Prober.HandleMessage. If SendMessage is nil, the speakers
	// have no UDP port, and all tunnels count as working.
	SendMessage func(node string, note json.RawMessage)
	// Disabled makes all tunnels to this node count as working. The node still sends packets for the tunnel probes of
	// other nodes.
	Disabled bool
	// ProbePassed reports whether the nftables rules have recorded the probe packet with the given number at the given
	// step.
	ProbePassed func(step model.ProbeStep, number uint32) (bool, error)
	// Route returns the MTU and the source address of the route to another host, or 0.
	Route func(to netip.Addr) (mtu int, source netip.Addr)
	// Send sends a packet with its IP header.
	Send func(packet []byte) error
	// CalicoUsesIPIP reports whether Calico filters the IP-in-IP packets to this node. Optional.
	CalicoUsesIPIP func() bool
	// Changed is called after Result has changed. Failed is called when a tunnel probe starts to fail, so that the
	// caller can check whether another program has changed the kernel's state. Neither may block.
	Changed, Failed func()
}

// Cluster tells what the speaker knows about other nodes. Any goroutine may call the methods.
type Cluster interface {
	// Entries returns the nodes at which the packets of clients for a VIP enter the cluster.
	Entries(vip netip.Addr) []string
	// Partners returns the other nodes whose speakers are alive and take part in tunnel probes, sorted.
	Partners() []string
	// Senders returns the partners, and the nodes whose kernels may still send through tunnels while their speakers are away.
	Senders() []string
	// Addresses returns the addresses of a node, preferred ones first.
	Addresses(node string) []netip.Addr
	// LivedSince reports whether the speaker of a node is known to have been alive during the last period of length
	// within.
	LivedSince(node string, within time.Duration) bool
}

// Result holds the outcome of the tunnel probes for both IP families.
type Result struct {
	// Probed4 and Probed6 are true once the tunnel probes for IPv4 or IPv6 have a result.
	Probed4, Probed6 bool
	TunnelFailures   model.TunnelFailures
	TunnelMTU        model.TunnelMTU
}

// Probed reports whether the family of an address has a result.
func (r *Result) Probed(addr netip.Addr) bool {
	if addr.Is4() {
		return r.Probed4
	}
	return addr.Is6() && r.Probed6
}

// Open reports whether tunneled packets reach this node at the given tunnel endpoint: its IP family has been probed,
// and no failure affects all frontends of that family.
func (r *Result) Open(endpoint netip.Addr) bool {
	return r.Probed(endpoint) && !slices.ContainsFunc(r.TunnelFailures, func(c model.TunnelFailure) bool {
		return c.IPv6 == endpoint.Is6() && len(c.Frontends) == 0
	})
}

// Prober tests whether tunneled packets from other nodes reach this node. It also sends such packets when other nodes
// ask for them, to test their tunnels.
type Prober struct {
	config      Config
	input       atomic.Pointer[probeInput]
	result      atomic.Pointer[Result]
	requests    chan receivedMessage[*probeRequest]
	lastReplyAt atomic.Pointer[time.Time] // when the last reply came, even a late one
	channels    [2]familyChannels         // IPv4 and IPv6

	mu sync.Mutex // held while the result changes
}

// familyChannels has the channels of the goroutine that probes one address family.
type familyChannels struct {
	wake    chan struct{}
	replies chan receivedMessage[*probeReply]
}

// New returns a Prober that does nothing before Run.
func New(config Config) *Prober {
	pr := &Prober{config: config, requests: make(chan receivedMessage[*probeRequest], 256)}
	for i := range pr.channels {
		pr.channels[i] = familyChannels{make(chan struct{}, 1), make(chan receivedMessage[*probeReply], 16)}
	}
	if config.CalicoUsesIPIP == nil {
		pr.config.CalicoUsesIPIP = func() bool { return false }
	}
	pr.input.Store(&probeInput{})
	pr.result.Store(&Result{})
	pr.lastReplyAt.Store(&time.Time{})
	return pr
}

func (pr *Prober) channelsFor(is6 bool) familyChannels {
	if is6 {
		return pr.channels[1]
	}
	return pr.channels[0]
}

// Set tells the Prober which frontends to probe. table is the node state that is currently programmed in nftables. Set
// does not block.
func (pr *Prober) Set(table model.NodeState, cluster Cluster) {
	pr.input.Store(&probeInput{table, cluster})
	for _, l := range pr.channels {
		tryEnqueue(l.wake, struct{}{})
	}
}

// Result returns the latest result. The caller must not change it.
func (pr *Prober) Result() *Result { return pr.result.Load() }

// IsPartner reports whether this node can send packets for the tunnel probes of other nodes, which requires the
// speakers' UDP port.
func (pr *Prober) IsPartner() bool { return pr.config.SendMessage != nil }

// IsDisabled reports whether the tunnels to this node count as working without a probe.
func (pr *Prober) IsDisabled() bool { return pr.config.Disabled }

// Run probes the tunnels of both IP families and serves the requests of other nodes, until the context ends.
func (pr *Prober) Run(ctx context.Context) {
	var jobs sync.WaitGroup
	jobs.Go(func() { pr.probeFamily(ctx, false) })
	jobs.Go(func() { pr.probeFamily(ctx, true) })
	pr.serveRequests(ctx)
	jobs.Wait()
}

// probeFamily runs the rounds of a family until the context ends.
func (pr *Prober) probeFamily(ctx context.Context, is6 bool) {
	f := &familyState{}
	fragmenter := &fragmenter{prober: pr}
	defer fragmenter.stop()

	for ctx.Err() == nil {
		w := pr.input.Load()
		endpoint := w.endpoint(is6)
		hasBackends := w.hasBackends(is6)
		if endpoint != f.endpoint {
			isFirstEndpoint := endpoint.IsValid() && !f.endpoint.IsValid()
			f = &familyState{endpoint: endpoint, jumbo: jumboState{mtuBySender: map[string]int{}}}
			if isFirstEndpoint {
				f.nextRoundAt = time.Now().Add(idleStartDelay)
			}
		}

		gotFirstBackend := hasBackends && !f.hadBackends
		if gotFirstBackend || !time.Now().Before(f.nextRoundAt) {
			pause := idleInterval
			if endpoint.IsValid() && !pr.runRound(ctx, w, f) {
				pause = retryInterval
			} else if hasBackends {
				pause = probeInterval
			}
			f.hadBackends = hasBackends
			f.nextRoundAt = time.Now().Add(pause)
			if is6 {
				fragmenter.sync(ctx)
			}
			pr.publishResult(f, is6, f.tunnelMTU(w), fragmenter.threshold)
		}

		// Always pause briefly, because in a busy cluster Set would wake this loop constantly.
		model.Sleep(ctx, retryInterval/5)
		model.AwaitWake(ctx, pr.channelsFor(is6).wake, time.Until(f.nextRoundAt))
	}
}

// publishResult updates the Result from the state of one IP family, and calls Config.Changed if it differs.
func (pr *Prober) publishResult(f *familyState, is6 bool, mtu, fragmentFrom int) {
	pr.mu.Lock()
	defer pr.mu.Unlock()

	last := pr.result.Load()
	next := *last
	others := slices.DeleteFunc(slices.Clone(last.TunnelFailures), func(c model.TunnelFailure) bool { return c.IPv6 == is6 })
	if is6 {
		next.Probed6 = f.hasResult
		next.TunnelMTU.MTU6 = mtu
		next.TunnelMTU.FragmentFrom = fragmentFrom
		next.TunnelFailures = slices.Concat(others, f.tunnelFailures())
	} else {
		next.Probed4 = f.hasResult
		next.TunnelMTU.MTU4 = mtu
		next.TunnelFailures = slices.Concat(f.tunnelFailures(), others)
	}

	if !reflect.DeepEqual(last, &next) {
		pr.result.Store(&next)
		pr.config.Changed()
	}
}

// silentPartnerFailure returns the tunnel failure for a partner that is alive and never replies.
func (pr *Prober) silentPartnerFailure(node string, is6 bool) model.TunnelFailure {
	cause := fmt.Sprintf("the tunnels cannot be tested, because the speaker on node %s is running but does not respond to probes", node)
	return model.NewTunnelFailure(is6, cause, fmt.Sprintf("open UDP port %d between the nodes. If the port is open, check that "+
		"each Node has its own, current address as InternalIP (kubelet's --node-ip)", pr.config.Port))
}
