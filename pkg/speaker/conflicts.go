package speaker

import (
	"context"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// probeInterval is the time between two probes of a contested address. Two clusters that want
	// the same address may probe at the same time. The random addition of up to probeJitter
	// separates the next probes, and one cluster finds the address free.
	probeInterval = 10 * time.Second
	probeJitter   = 2 * time.Second
	// freeProbes is how many probes in a row must find a contested address free. The other host
	// may be a node of another cluster with the same pool. During a failover there, the address
	// only seems to be free.
	freeProbes = 2
	// recentlyHeld is how long a VIP may be bound without a probe after the last heartbeat of its
	// holder. No other cluster takes the address so fast: see freeProbes.
	recentlyHeld = probeInterval
	// yieldFor is how long after a successful probe the node still gives up an address to another
	// host. The probe may have missed the host: both hosts may have probed at the same time, or an
	// answer may have been lost. The first announcements reveal the conflict. The announcements
	// take half of yieldFor (package layer2), and a busy node may start late. After yieldFor the
	// node defends the address.
	yieldFor = 10 * time.Second
	// conflictExpiry is how long a VIP counts as contested after the last packet of the other
	// host. The announcer probes for silent hosts with each refresh, every 30 s, and one answer
	// may get lost.
	conflictExpiry = time.Minute
	// conflictCheckEvery is how often the speaker looks for due probes and expired conflicts.
	conflictCheckEvery = time.Second
)

// conflicts keeps the speaker from binding addresses of other hosts, and reports the hosts. If no
// node held a VIP recently, the speaker probes in the background before binding the VIP. A VIP
// that moves within the cluster is bound without a probe, because a probe would delay the
// failover. The holder of a VIP defends the address.
type conflicts struct {
	config  Config
	notify  func()
	holders func(vip string) []string // the holder and the last holder of a VIP
	status  func() election.Status
	wakeUp  chan struct{} // buffered: a probe is due
	// foundFree has an element after a probe has found an address free.
	foundFree chan struct{}

	mu          sync.Mutex
	addresses   map[netip.Addr]*contested
	nodes       map[string][]string      // last known MAC addresses of each node of the cluster
	renewed     map[string]time.Time     // last heartbeat of each other node
	releasedAt  map[netip.Addr]time.Time // when this node last released an address
	probed      bool                     // the elector asks on the LAN before it takes a VIP
	provisional map[string]bool          // the elector has asked on the LAN for these VIPs
}

func newConflicts(config Config, notify func()) *conflicts {
	return &conflicts{
		config: config, notify: notify, holders: func(string) []string { return nil },
		status: func() election.Status { return election.Status{} },
		wakeUp: make(chan struct{}, 1), foundFree: make(chan struct{}, 1), addresses: map[netip.Addr]*contested{},
		nodes: map[string][]string{}, renewed: map[string]time.Time{},
		releasedAt: map[netip.Addr]time.Time{},
	}
}

// updateNodes records the last heartbeats of other nodes and the MAC addresses of the cluster.
// MAC addresses of a node without a speaker stay known, because the node's kernel may answer for
// a while.
func (c *conflicts) updateNodes(status election.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.probed, c.provisional = status.Probed, model.SetOf(status.Provisional)
	for node, silent := range status.SilentFor {
		c.renewed[node] = time.Now().Add(-silent)
	}
	for node, info := range status.Speakers {
		if len(info.Interfaces) == 0 {
			continue // the speaker has just started
		}
		macs := c.nodes[node][:0:0]
		for _, item := range info.Interfaces {
			if item.MAC != "" {
				macs = append(macs, item.MAC)
			}
		}
		c.nodes[node] = macs
	}
}

// foreign reports whether a MAC address belongs to no node of the cluster. The caller holds the
// lock.
func (c *conflicts) foreign(mac string) bool {
	for _, macs := range c.nodes {
		if slices.Contains(macs, mac) {
			return false
		}
	}
	return true
}

// isForeign is foreign for a caller without the lock.
func (c *conflicts) isForeign(mac string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.foreign(mac)
}

// rival reports whether a host that answers for an address prevents the binding of the VIP. A
// former holder is no rival, because its answers end when the former holder unbinds the VIP. Any
// other node of the cluster is a rival, because the node uses the address for another purpose. A
// node that only asks is none: while this speaker is slow, its peers search for the VIP. The caller
// holds the lock.
func (c *conflicts) rival(state *contested, sighting model.AddressClaim) bool {
	if sighting.Probing && !c.foreign(sighting.MAC) {
		return false
	}
	had := []string{c.config.Node}
	if state.vip != nil {
		had = append(append(had, state.vip.Status.Node), c.holders(state.vip.Name)...)
	}
	return !slices.ContainsFunc(
		had,
		func(node string) bool { return slices.Contains(c.nodes[node], sighting.MAC) },
	)
}

// admit returns the bindings that are allowed now, and starts probes for the rest. When a probe
// has ended, conflicts calls notify.
func (c *conflicts) admit(vips []*v1alpha1.VIP, bindings []model.Binding) ([]model.Binding, error) {
	added, err := c.newAddresses(vips, bindings)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(c.addresses, added)
	admitted := make([]model.Binding, 0, len(bindings))
	ask := false
	for _, b := range bindings {
		state := c.addresses[b.Addr]
		state.claimedAt = (time.Time{})
		if state.binding != b { // the VIP moved to another interface, with other hosts
			state.binding, state.probing, state.nextProbe = b, false, time.Time{}
		}
		if state.free {
			admitted = append(admitted, b)
		} else if !state.probing && state.nextProbe.IsZero() {
			state.nextProbe, ask = time.Now(), true
		}
	}
	c.dropUnwanted(bindings)
	if ask {
		wake(c.wakeUp)
	}
	return admitted, nil
}

// dropUnwanted forgets unwanted addresses, and records the time of their release. The caller holds
// the lock.
func (c *conflicts) dropUnwanted(wanted []model.Binding) {
	now := time.Now()
	maps.DeleteFunc(c.releasedAt,
		func(_ netip.Addr, at time.Time) bool { return now.Sub(at) >= recentlyHeld })
	if len(c.addresses) == len(wanted) {
		return
	}
	for addr, state := range c.addresses {
		if model.Binds(wanted, addr) || state.isClaim() {
			continue
		}
		if state.free {
			c.releasedAt[addr] = now
		}
		delete(c.addresses, addr)
	}
}

// heldRecently reports whether this node or the node in the VIP's status held the address a moment
// ago. Otherwise another host may have taken the address during a long outage of the cluster. The
// caller holds the lock.
func (c *conflicts) heldRecently(addr netip.Addr, node string) bool {
	return time.Since(c.releasedAt[addr]) < recentlyHeld ||
		time.Since(c.renewed[node]) < recentlyHeld
}

// newAddresses returns the state of each newly wanted address. An address is free at once if
// already bound, if a node held the VIP recently, or if the elector asked on the LAN.
func (c *conflicts) newAddresses(
	vips []*v1alpha1.VIP,
	bindings []model.Binding,
) (map[netip.Addr]*contested, error) {
	added := map[netip.Addr]*contested{}
	c.mu.Lock()
	c.dropOldClaims(time.Now())
	for _, b := range bindings {
		if state := c.addresses[b.Addr]; state == nil || state.isClaim() && state.binding != b {
			added[b.Addr] = &contested{binding: b, rivals: map[string]*rival{}}
		}
	}
	c.mu.Unlock()
	if len(added) == 0 {
		return nil, nil
	}
	bound, err := c.config.Kernel.Addresses.Bound()
	if err != nil {
		return nil, err
	}
	for _, b := range bound {
		if state := added[b.Addr]; state != nil && state.binding == b {
			state.free = true
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, vip := range vips {
		addr, err := netip.ParseAddr(vip.Spec.Address)
		if state := added[addr]; err == nil && state != nil {
			state.vip = vip
			state.free = state.free || c.probed || c.provisional[vip.Name] || c.heldRecently(addr, vip.Status.Node)
		}
	}
	return added, nil
}

// run probes all due addresses at once until the context ends. A new probe does not wait for a
// running probe.
func (c *conflicts) run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	ticker := time.NewTicker(conflictCheckEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wakeUp:
		case <-ticker.C:
		}
		now := time.Now()
		if c.expireRivals(now) {
			c.notify()
		}
		if due := c.dueProbes(now); len(due) > 0 {
			work.Go(func() { c.probe(ctx, due) })
		}
	}
}

// dueProbes returns the bindings to probe now.
func (c *conflicts) dueProbes(now time.Time) (due []model.Binding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, state := range c.addresses {
		if !state.free && !state.probing && !state.nextProbe.IsZero() &&
			!state.nextProbe.After(now) && (!state.isClaim() || now.Sub(state.claimedAt) < claimLasts) {
			state.probing = true
			due = append(due, state.binding)
		}
	}
	return due
}

// probe looks for other hosts that use the addresses. If a probe cannot be sent, the VIP is bound
// nevertheless: the node cannot send announcements either, so the VIP disturbs no host.
func (c *conflicts) probe(ctx context.Context, bindings []model.Binding) {
	found, err := c.config.Kernel.Announcer.Probe(ctx, bindings)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot probe addresses, binding VIPs without a probe")
	}
	if len(found) > 0 {
		c.updateNodes(c.status()) // a node may have joined during the probe
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.notify()
	for _, b := range bindings {
		state := c.addresses[b.Addr]
		if state == nil || state.binding != b || !state.probing {
			continue // not wanted any more, or moved
		}
		state.probing, state.nextProbe = false, time.Time{}
		if sighting, used := found[b.Addr]; used && c.rival(state, sighting) {
			c.addRival(state, sighting)
			state.probesNeeded = freeProbes
		} else if state.probesNeeded > 0 {
			state.probesNeeded--
		}
		if state.probesNeeded > 0 {
			state.nextProbe = nextProbeTime()
			continue
		}
		state.free, state.foundFree = true, time.Now()
		wake(c.foundFree)
		for mac := range state.rivals {
			c.removeRival(state, mac)
		}
	}
}

func nextProbeTime() time.Time { return time.Now().Add(probeInterval + rand.N(probeJitter)) }

// handleSighting handles a sighting of the announcer. Several goroutines may call it.
func (c *conflicts) handleSighting(sighting model.AddressClaim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.addresses[sighting.Addr]
	if state == nil || state.binding.Interface != sighting.Interface {
		return
	}
	if !state.free {
		return // only probes decide whether the address can be bound
	}
	if !c.foreign(sighting.MAC) {
		// The old holder answers for the VIP until it unbinds the VIP. This node sends a probe
		// after its first announcement (RFC 4862, section 5.4.3), and the old holder's kernel
		// answers the probe to all neighbours. After unbinding, the old holder sends a probe. In
		// both cases neighbours may know the old MAC address, so this node announces the VIP
		// again. The same applies to a second holder: the node that keeps the VIP announces the
		// VIP when the other lets go.
		c.config.Kernel.Announcer.Repeat(state.binding)
		return
	}
	if c.probed && sighting.Probing {
		return // the elector of another host asks before that host takes a VIP
	}
	yields := !sighting.Probing && time.Since(state.foundFree) < yieldFor
	if yields {
		state.free, state.probesNeeded, state.nextProbe = false, freeProbes, nextProbeTime()
	}
	if c.addRival(state, sighting) || yields {
		c.notify()
	}
	// The kernel or the announcer answers probes of other hosts.
	if !sighting.Probing && !yields {
		c.config.Kernel.Announcer.Defend(state.binding)
	}
}
