package conflict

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
	"github.com/fairlead/fairlead/pkg/model/tick"
)

const (
	// probeInterval is the time between two probes of an address with a conflict. Two clusters that want
	// the same address may probe at the same time. The random addition of up to probeJitter
	// separates the next probes, and one cluster finds the address free.
	probeInterval = 10 * time.Second
	probeJitter   = 2 * time.Second
	// probesToClearConflict is how many probes in a row must find an address with a conflict free. The other host
	// may be a node of another cluster with the same pool. During a failover there, the address
	// only seems to be free.
	probesToClearConflict = 2
	// recentlyHeldWindow is how long a VIP may be bound without a probe after the last heartbeat of its
	// holder. No other cluster takes the address so fast: see probesToClearConflict.
	recentlyHeldWindow = probeInterval
	// yieldPeriod is how long after a successful probe the node still gives up an address to another
	// host. The probe may have missed the host: both hosts may have probed at the same time, or an
	// answer may have been lost. The first announcements reveal the conflict. The announcements
	// take half of yieldPeriod (package layer2), and a busy node may start late. After yieldPeriod the
	// node defends the address.
	yieldPeriod = 10 * time.Second
	// conflictExpiry is how long a VIP has a conflict after the last packet of the other
	// host. The announcer probes for silent hosts with each refresh, every 30 s, and one answer
	// may get lost.
	conflictExpiry = time.Minute
	// conflictCheckEvery is how often the speaker looks for due probes and expired conflicts.
	conflictCheckEvery = time.Second
)

// LANDetector keeps the speaker from binding addresses of other hosts, and reports these hosts. If no node held a
// VIP recently, it sends ARP or NDP probes in the background before the VIP is bound. A VIP that moves within the
// cluster is bound without a probe, because a probe would delay the failover. The holder of a VIP defends the
// address.
type LANDetector struct {
	config Config
	wakeUp chan struct{} // buffered: a probe is due
	// foundFree has an element after a probe has found an address free.
	foundFree chan struct{}

	mu                   sync.Mutex
	addresses            map[netip.Addr]*lanAddress
	nodeMACs             map[string][]string        // last known MAC addresses of each node of the cluster
	lastHeartbeatAt      map[string]time.Time       // last heartbeat of each other node
	releasedAt           map[netip.Addr]time.Time   // when this node last released an address
	awaitingStandbyProbe map[netip.Addr]*lanAddress // no standby was heard on their link since they were added
	electorProbes        bool                       // the elector sends ARP or NDP probes before it takes a VIP
	provisionalVIPs      map[string]bool            // the elector has probed these VIPs
}

// NewLANDetector returns a detector that probes nothing before Run.
func NewLANDetector(config Config) *LANDetector {
	return &LANDetector{
		config: config,
		wakeUp: make(chan struct{}, 1), foundFree: make(chan struct{}, 1), addresses: map[netip.Addr]*lanAddress{},
		nodeMACs: map[string][]string{}, lastHeartbeatAt: map[string]time.Time{},
		releasedAt: map[netip.Addr]time.Time{}, awaitingStandbyProbe: map[netip.Addr]*lanAddress{},
	}
}

// FoundFree receives after a probe has found an address free.
func (c *LANDetector) FoundFree() <-chan struct{} { return c.foundFree }

// UpdateNodes records the last heartbeats of other nodes and the MAC addresses of the cluster.
// MAC addresses of a node without a speaker stay known, because the node's kernel may answer for
// a while.
func (c *LANDetector) UpdateNodes(status election.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.electorProbes = status.Probed
	c.provisionalVIPs = model.SetOf(status.Provisional)
	starts := len(c.nodeMACs) == 0
	if starts {
		c.recordMACs(status.Predecessor)
	}
	for _, peer := range status.Peers {
		if peer.Heard {
			c.lastHeartbeatAt[peer.Node] = time.Now().Add(-peer.UnheardFor)
		}
		if peer.Alive || starts { // a peer that was revoked before this speaker started may still serve
			c.recordMACs(peer)
		}
	}
	maps.DeleteFunc(c.lastHeartbeatAt, func(_ string, at time.Time) bool { return time.Since(at) >= recentlyHeldWindow })
	if status.Joined && len(c.nodeMACs) > len(status.Peers) { // the election has forgotten a removed node
		maps.DeleteFunc(c.nodeMACs, func(node string, _ []string) bool {
			return node != c.config.Node && status.Peers.Find(node).Heartbeat == nil
		})
	}
}

func (c *LANDetector) recordMACs(peer election.PeerStatus) {
	if macs := peer.Info().MACs(); len(macs) > 0 { // otherwise the speaker has just started
		c.nodeMACs[peer.Node] = macs
	}
}

// isForeignLocked reports whether a MAC address belongs to no node of the cluster. The caller holds the
// lock.
func (c *LANDetector) isForeignLocked(mac string) bool {
	for _, macs := range c.nodeMACs {
		if slices.Contains(macs, mac) {
			return false
		}
	}
	return true
}

// IsForeign reports whether a MAC address belongs to no node of the cluster.
func (c *LANDetector) IsForeign(mac string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.isForeignLocked(mac)
}

// blocksBinding reports whether a host that answers for an address prevents the binding of the VIP. A node of the cluster
// does so only before the VIP's first holder, because it then uses the address for another purpose. Later it is a former
// or a provisional holder, which lets go by itself. The caller holds the lock.
func (c *LANDetector) blocksBinding(state *lanAddress, claim model.AddressClaim) bool {
	switch {
	case claim.Probing, slices.Contains(c.nodeMACs[c.config.Node], claim.MAC):
		return false
	case c.isForeignLocked(claim.MAC), state.vip == nil:
		return true
	}
	isPeer := func(node string) bool { return node != "" && node != c.config.Node }
	return state.vip.Status.Node == "" && !slices.ContainsFunc(c.config.Holders(state.vip.Name), isPeer)
}

// Admit returns the bindings that are allowed now, and starts probes for the rest. When a probe
// has ended, the detector calls Config.Notify.
func (c *LANDetector) Admit(vips []*v1alpha1.VIP, bindings []model.Binding) ([]model.Binding, error) {
	added, err := c.newAddresses(vips, bindings)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(c.addresses, added)
	maps.Copy(c.awaitingStandbyProbe, added)
	admitted := make([]model.Binding, 0, len(bindings))
	probeDue := false
	for _, b := range bindings {
		state := c.addresses[b.Addr]
		state.earlyProbeAt = time.Time{}
		if state.binding != b { // the VIP moved to another interface, with other hosts
			state.binding = b
			state.probing, state.nextProbeAt = false, time.Time{}
		}
		if state.mayBind {
			admitted = append(admitted, b)
		} else if !state.probing && state.nextProbeAt.IsZero() {
			state.nextProbeAt = time.Now()
			probeDue = true
		}
	}
	c.dropUnwanted(bindings)
	if probeDue {
		model.Wake(c.wakeUp)
	}
	return admitted, nil
}

// dropUnwanted forgets unwanted addresses, and records the time of their release. The caller holds
// the lock.
func (c *LANDetector) dropUnwanted(wanted []model.Binding) {
	now := time.Now()
	maps.DeleteFunc(c.releasedAt,
		func(_ netip.Addr, at time.Time) bool { return now.Sub(at) >= recentlyHeldWindow })
	if len(c.addresses) == len(wanted) {
		return
	}
	for addr, state := range c.addresses {
		if model.Binds(wanted, addr) || state.isEarlyProbe() {
			continue
		}
		if state.mayBind {
			c.releasedAt[addr] = now
		}
		delete(c.addresses, addr)
		delete(c.awaitingStandbyProbe, addr)
	}
}

// heldRecently reports whether this node or the node in the VIP's status held the address a moment
// ago. Otherwise another host may have taken the address during a long outage of the cluster. The
// caller holds the lock.
func (c *LANDetector) heldRecently(addr netip.Addr, node string) bool {
	return time.Since(c.releasedAt[addr]) < recentlyHeldWindow ||
		time.Since(c.lastHeartbeatAt[node]) < recentlyHeldWindow
}

// newAddresses returns the state of each newly wanted address. An address is free at once if
// already bound, if a node held the VIP recently, or if the elector has probed it.
func (c *LANDetector) newAddresses(
	vips []*v1alpha1.VIP,
	bindings []model.Binding,
) (map[netip.Addr]*lanAddress, error) {
	added := map[netip.Addr]*lanAddress{}
	c.mu.Lock()
	c.dropStaleEarlyProbes(time.Now())
	for _, b := range bindings {
		if state := c.addresses[b.Addr]; state == nil || (state.isEarlyProbe() && state.binding != b) {
			added[b.Addr] = &lanAddress{binding: b, conflictingHosts: map[string]*foreignHost{}}
		}
	}
	c.mu.Unlock()
	if len(added) == 0 {
		return nil, nil
	}
	bound, err := c.config.Addresses.Bound()
	if err != nil {
		return nil, err
	}
	for _, b := range bound {
		if state := added[b.Addr]; state != nil && state.binding == b {
			state.mayBind = true
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, vip := range vips {
		addr, err := netip.ParseAddr(vip.Spec.Address)
		if state := added[addr]; err == nil && state != nil {
			state.vip = vip
			isProbed := c.electorProbes || c.provisionalVIPs[vip.Name]
			state.mayBind = state.mayBind || isProbed || c.heldRecently(addr, vip.Status.Node)
		}
	}
	return added, nil
}

// Run probes all due addresses at once until the context ends. A new probe does not wait for a
// running probe.
func (c *LANDetector) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	for range tick.Every(ctx, conflictCheckEvery, c.wakeUp) {
		now := time.Now()
		if c.expireHosts(now) {
			c.config.Notify()
		}
		if due := c.dueProbes(now); len(due) > 0 {
			work.Go(func() { c.probe(ctx, due) })
		}
	}
}

// dueProbes returns the bindings to probe now.
func (c *LANDetector) dueProbes(now time.Time) (due []model.Binding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, state := range c.addresses {
		if state.mayBind || state.probing {
			continue
		}
		isDue := !state.nextProbeAt.IsZero() && !state.nextProbeAt.After(now)
		isStale := state.isEarlyProbe() && now.Sub(state.earlyProbeAt) >= earlyProbeTTL
		if isDue && !isStale {
			state.probing = true
			due = append(due, state.binding)
		}
	}
	return due
}

// probe looks for other hosts that use the addresses. If a probe cannot be sent, the VIP is bound
// nevertheless: the node cannot send announcements either, so the VIP disturbs no host.
func (c *LANDetector) probe(ctx context.Context, bindings []model.Binding) {
	found, err := c.config.Announcer.Probe(ctx, bindings)
	if ctx.Err() != nil {
		return
	}
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot check for IP address conflicts, announcing VIPs anyway")
	}
	if len(found) > 0 {
		c.UpdateNodes(c.config.Status()) // a node may have joined during the probe
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.config.Notify()
	for _, b := range bindings {
		state := c.addresses[b.Addr]
		if state == nil || state.binding != b || !state.probing {
			continue // not wanted any more, or moved
		}
		state.probing, state.nextProbeAt = false, time.Time{}
		if found[b.Addr].Unconfirmed {
			state.nextProbeAt = time.Now()
			model.Wake(c.wakeUp)
			continue
		}
		if claim, used := found[b.Addr]; used && c.blocksBinding(state, claim) {
			c.addHost(state, claim)
			if state.freeProbesNeeded == 0 && !c.isForeignLocked(claim.MAC) { // a node of the cluster may be about to let go
				state.nextProbeAt = time.Now().Add(conflictCheckEvery)
				continue
			}
			state.freeProbesNeeded = probesToClearConflict
		} else if state.freeProbesNeeded > 0 {
			state.freeProbesNeeded--
		}
		if state.freeProbesNeeded > 0 {
			state.nextProbeAt = nextProbeTime()
			continue
		}
		state.mayBind, state.foundFreeAt = true, time.Now()
		model.Wake(c.foundFree)
		for mac := range state.conflictingHosts {
			c.removeHost(state, mac)
		}
	}
}

func nextProbeTime() time.Time { return time.Now().Add(probeInterval + rand.N(probeJitter)) }

// HandleAddressClaim handles an ARP or NDP packet in which another host uses or probes a VIP. Several goroutines
// may call it.
func (c *LANDetector) HandleAddressClaim(claim model.AddressClaim) {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := c.addresses[claim.Addr]
	if state == nil || state.binding.Interface != claim.Interface {
		return
	}
	if !state.mayBind {
		return // only probes decide whether the address can be bound
	}
	if !c.isForeignLocked(claim.MAC) {
		// The old holder answers for the VIP until it unbinds the VIP. This node sends a probe
		// after its first announcement (RFC 4862, section 5.4.3), and the old holder's kernel
		// answers the probe to all neighbours. After unbinding, the old holder sends a probe. In
		// both cases neighbours may know the old MAC address, so this node announces the VIP
		// again. The same applies to a second holder: the node that keeps the VIP announces the
		// VIP when the other lets go.
		if !state.isLinkProbe(claim) {
			c.config.Announcer.Repeat(state.binding)
		}
		if time.Since(state.probeSeriesByMAC[claim.MAC].first) >= time.Second { // longer than the probes of a handover
			c.reannounceNewVIPsOnLink(claim)
		}
		return
	}
	if claim.Probing {
		return // a question is no claim: switches that track devices ask for every address
	}
	yields := time.Since(state.foundFreeAt) < yieldPeriod
	if yields {
		state.mayBind = false
		state.freeProbesNeeded = probesToClearConflict
		state.nextProbeAt = nextProbeTime()
	}
	if c.addHost(state, claim) || yields {
		c.config.Notify()
	}
	if !yields {
		c.config.Announcer.Defend(state.binding)
	}
}
