package speaker

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// gatewayProbeEvery is the time between two ARP or NDP probes of a gateway. It grows with the number of nodes, so that a
	// router gets gatewayProbesPerSecond at most.
	gatewayProbeEvery      = time.Second
	gatewayProbesPerSecond = 50
	// A gateway is unreachable after gatewayMisses probes in a row without an answer.
	gatewayMisses = 4
	// After gatewayDoubts of them the node no longer says that it reaches the gateway.
	gatewayDoubts = 2
)

// GatewayNeighbours probes the gateways of VIPs: see netif.Kernel.
type GatewayNeighbours interface {
	ProbeGateway(model.VIPGateway) (answered bool, err error)
	AskGateway(gateway model.VIPGateway, sender netip.Addr) error
	FirstGatewaySlot() int
}

// gatewayTarget is a gateway as this node reaches it.
type gatewayTarget struct {
	model.VIPGateway
	// unnumbered says that the gateway has an IPv4 address, and the node has none in its network.
	unnumbered bool
}

// gatewayProber finds the gateways of VIPs that this node does not reach.
type gatewayProber struct {
	neighbours GatewayNeighbours // nil: all gateways answer
	notify     func()
	wakeUp     chan struct{}

	mu      sync.Mutex
	targets map[string]gatewayTarget // by spec.gateway
	every   time.Duration
	misses  map[gatewayTarget]int
	// answers has the gateways that have answered one of the last gatewayDoubts probes.
	answers map[gatewayTarget]bool
}

func (r *row) hasGateway() bool { return r.vip != nil && r.vip.Spec.Gateway != "" }

// setTargets passes the gateways of the VIPs in a table. A backend-only node needs only those of its own pods.
func (g *gatewayProber) setTargets(rows []*row, interfaces []model.Interface, nodes int) {
	targets := map[string]gatewayTarget{}
	for _, r := range rows {
		name := string(r.vip.Spec.Gateway)
		if _, known := targets[name]; known || name == "" || r.planned().State == nil {
			continue
		}
		target := gatewayTarget{VIPGateway: plan.GatewayOf(r.vip, interfaces)}
		sendsNothing := r.vipPlan.IsBackendOnly() && r.vipPlan.IsEmpty()
		if !target.Addr.IsValid() || sendsNothing {
			continue
		}
		target.unnumbered = target.Addr.Is4() && !slices.ContainsFunc(interfaces, func(item model.Interface) bool {
			return slices.ContainsFunc(item.Prefixes, func(network netip.Prefix) bool { return network.Contains(target.Addr) })
		})
		targets[name] = target
	}
	before := g.unreachable()
	g.mu.Lock()
	changed := !maps.Equal(g.targets, targets)
	g.targets = targets
	g.every = max(gatewayProbeEvery, time.Duration(nodes)*time.Second/gatewayProbesPerSecond)
	g.mu.Unlock()
	if changed {
		wake(g.wakeUp)
	}
	if !slices.Equal(before, g.unreachable()) {
		g.notify()
	}
}

// unreachable returns spec.gateway of the VIPs whose gateway does not answer, or to which no interface leads. It is sorted.
func (g *gatewayProber) unreachable() (names []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name, target := range g.targets {
		if target.Interface == "" || g.misses[target] >= gatewayMisses {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names[:min(len(names), model.GatewaySlots)]
}

// reached returns spec.gateway of the VIPs whose gateway has lately answered. It is sorted.
func (g *gatewayProber) reached() (names []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name, target := range g.targets {
		if g.answers[target] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names[:min(len(names), model.GatewaySlots)]
}

// interval returns the time between two probes.
func (g *gatewayProber) interval() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.every
}

// firstSlot returns the first of this program's gateway slots.
func (g *gatewayProber) firstSlot() int {
	if g.neighbours == nil {
		return 0
	}
	return g.neighbours.FirstGatewaySlot()
}

// run probes until the context ends. Without gateways it has no timer.
func (g *gatewayProber) run(ctx context.Context) {
	for g.neighbours != nil {
		g.mu.Lock()
		targets, every := g.targets, g.every
		g.mu.Unlock()
		g.probeAll(ctx, targets)
		var next <-chan time.Time
		wakeUp := g.wakeUp
		if len(targets) > 0 {
			next, wakeUp = time.After(every), nil
		}
		select {
		case <-ctx.Done():
			return
		case <-wakeUp:
		case <-next:
		}
	}
}

func (g *gatewayProber) probeAll(ctx context.Context, targets map[string]gatewayTarget) {
	misses := map[gatewayTarget]int{}
	answers := map[gatewayTarget]bool{}
	for _, target := range targets {
		if _, done := misses[target]; done || target.Interface == "" {
			continue
		}
		answered, err := g.probe(target)
		switch {
		case answered:
			misses[target] = 0
		case err != nil: // a probe that was not sent proves nothing
			klog.FromContext(ctx).V(1).Info("Cannot probe a gateway", "err", err)
			misses[target] = g.misses[target]
		default:
			misses[target] = g.misses[target] + 1
		}
		answers[target] = answered || g.answers[target] && misses[target] < gatewayDoubts
	}
	if !maps.Equal(g.answers, answers) {
		defer g.notify()
	}
	before := g.unreachable()
	g.mu.Lock()
	g.misses = misses
	g.answers = answers
	g.mu.Unlock()
	if now := g.unreachable(); !slices.Equal(before, now) {
		klog.FromContext(ctx).Info("The list of unreachable gateways has changed", "gateways", now)
		g.notify()
	}
}

// probe lets the kernel probe a gateway. A node without an address in the gateway's network first asks from the network's
// own address, which no host has. The sender 0.0.0.0 would be a conflict for a router that checks its address (RFC 5227,
// section 2.1.1), and a VIP as sender would draw the VIP's packets to this node.
func (g *gatewayProber) probe(target gatewayTarget) (answered bool, err error) {
	sender := target.Network.Addr()
	isFree := sender.IsValid() && sender != target.Addr && target.Network.Bits() < 31 // RFC 3021
	if target.unnumbered && isFree && g.neighbours.AskGateway(target.VIPGateway, sender) == nil {
		return true, nil
	}
	return g.neighbours.ProbeGateway(target.VIPGateway)
}
