// Package gateway probes the gateways of VIPs by ARP and NDP, and decides whether a holder that does not reach its gateway
// keeps the VIP. It changes no route.
package gateway

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// probeEvery is the time between two ARP or NDP probes of a gateway. It grows with the number of nodes, so that a
	// router gets maxProbesPerSecond at most.
	probeEvery         = time.Second
	maxProbesPerSecond = 50
	// A gateway is unreachable after missesUntilUnreachable probes in a row without an answer.
	missesUntilUnreachable = 4
	// After missesUntilUncertain of them the node no longer says that it reaches the gateway.
	missesUntilUncertain = 2
)

// Neighbours probes the gateways of VIPs: see netif.Kernel.
type Neighbours interface {
	ProbeGateway(model.VIPGateway) (answered bool, err error)
	AskGateway(gateway model.VIPGateway, sender netip.Addr) error
	FirstGatewaySlot() int
}

// probeTarget is a gateway as this node reaches it.
type probeTarget struct {
	model.VIPGateway
	// unnumbered says that the gateway has an IPv4 address, and the node has none in its network.
	unnumbered bool
}

// Prober finds the gateways of VIPs that this node does not reach.
type Prober struct {
	neighbours Neighbours // nil: all gateways answer
	notify     func()
	wakeUp     chan struct{}

	mu       sync.Mutex
	targets  map[string]probeTarget // by spec.gateway
	interval time.Duration
	misses   map[probeTarget]int
	// recentlyAnswered has the gateways that have answered one of the last missesUntilUncertain probes.
	recentlyAnswered map[probeTarget]bool
}

// NewProber returns a Prober that calls notify when the result of Reached or Unreachable changes. If neighbours is nil,
// it sends no probes.
func NewProber(neighbours Neighbours, notify func()) *Prober {
	return &Prober{neighbours: neighbours, notify: notify, wakeUp: make(chan struct{}, 1)}
}

// SetTargets passes the VIPs whose gateways this node needs, and the size of the cluster.
func (p *Prober) SetTargets(vips []*v1alpha1.VIP, interfaces []model.Interface, nodes int) {
	targets := map[string]probeTarget{}
	for _, vip := range vips {
		name := string(vip.Spec.Gateway)
		if _, known := targets[name]; known {
			continue
		}
		target := probeTarget{VIPGateway: plan.GatewayOf(vip, interfaces)}
		if !target.Addr.IsValid() {
			continue
		}
		target.unnumbered = target.Addr.Is4() && !slices.ContainsFunc(interfaces, func(item model.Interface) bool {
			return slices.ContainsFunc(item.Prefixes, func(network netip.Prefix) bool { return network.Contains(target.Addr) })
		})
		targets[name] = target
	}
	before := p.Unreachable()
	p.mu.Lock()
	changed := !maps.Equal(p.targets, targets)
	p.targets = targets
	p.interval = max(probeEvery, time.Duration(nodes)*time.Second/maxProbesPerSecond)
	p.mu.Unlock()
	if changed {
		model.Wake(p.wakeUp)
	}
	if !slices.Equal(before, p.Unreachable()) {
		p.notify()
	}
}

// Unreachable returns spec.gateway of the VIPs whose gateway does not answer, or to which no interface leads. It is sorted.
func (p *Prober) Unreachable() (names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, target := range p.targets {
		if target.Interface == "" || p.misses[target] >= missesUntilUnreachable {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names[:min(len(names), model.GatewaySlots)]
}

// Reached returns spec.gateway of the VIPs whose gateway has lately answered. It is sorted.
func (p *Prober) Reached() (names []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for name, target := range p.targets {
		if p.recentlyAnswered[target] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names[:min(len(names), model.GatewaySlots)]
}

// Interval returns the time between two probes.
func (p *Prober) Interval() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.interval
}

// FirstSlot returns the first of this program's gateway slots.
func (p *Prober) FirstSlot() int {
	if p.neighbours == nil {
		return 0
	}
	return p.neighbours.FirstGatewaySlot()
}

// Run probes until the context ends. Without gateways it has no timer.
func (p *Prober) Run(ctx context.Context) {
	for p.neighbours != nil {
		p.mu.Lock()
		targets, every := p.targets, p.interval
		p.mu.Unlock()
		p.probeAll(ctx, targets)
		var next <-chan time.Time
		wakeUp := p.wakeUp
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

func (p *Prober) probeAll(ctx context.Context, targets map[string]probeTarget) {
	misses := map[probeTarget]int{}
	answers := map[probeTarget]bool{}
	for _, target := range targets {
		if _, done := misses[target]; done || target.Interface == "" {
			continue
		}
		answered, err := p.probe(target)
		switch {
		case answered:
			misses[target] = 0
		case err != nil: // a probe that was not sent proves nothing
			klog.FromContext(ctx).V(1).Info("Cannot probe a gateway", "err", err)
			misses[target] = p.misses[target]
		default:
			misses[target] = p.misses[target] + 1
		}
		answers[target] = answered || p.recentlyAnswered[target] && misses[target] < missesUntilUncertain
	}
	if !maps.Equal(p.recentlyAnswered, answers) {
		defer p.notify()
	}
	before := p.Unreachable()
	p.mu.Lock()
	p.misses = misses
	p.recentlyAnswered = answers
	p.mu.Unlock()
	if now := p.Unreachable(); !slices.Equal(before, now) {
		klog.FromContext(ctx).Info("The list of unreachable gateways has changed", "gateways", now)
		p.notify()
	}
}

// probe lets the kernel probe a gateway. A node without an address in the gateway's network first asks from the network's
// own address, which no host has. The sender 0.0.0.0 would be a conflict for a router that checks its address (RFC 5227,
// section 2.1.1), and a VIP as sender would draw the VIP's packets to this node.
func (p *Prober) probe(target probeTarget) (answered bool, err error) {
	sender := target.Network.Addr()
	isFree := sender.IsValid() && sender != target.Addr && target.Network.Bits() < 31 // RFC 3021
	if target.unnumbered && isFree && p.neighbours.AskGateway(target.VIPGateway, sender) == nil {
		return true, nil
	}
	return p.neighbours.ProbeGateway(target.VIPGateway)
}
