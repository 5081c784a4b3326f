package conflict

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const (
	// maxConflictingHosts limits how many hosts are remembered for one address. Without the limit, a host
	// that makes up MAC addresses could fill the memory.
	maxConflictingHosts = 16
	// maxNamedHosts limits how many hosts a message names.
	maxNamedHosts = 3
)

// lanAddress is the conflict state of a VIP on the LAN that this node holds or wants.
type lanAddress struct {
	binding          model.Binding
	vip              *v1alpha1.VIP
	earlyProbeAt     time.Time               // when the node began to acquire the VIP; zero after it has got the VIP
	mayBind          bool                    // this node may bind the address
	foundFreeAt      time.Time               // when a probe found the address free; zero: never probed
	probing          bool                    // a probe is running
	nextProbeAt      time.Time               // when to probe again; zero: not planned
	freeProbesNeeded int                     // successful probes that are still needed
	conflictingHosts map[string]*foreignHost // foreign hosts heard recently, by MAC address
	probeSeriesByMAC map[string]probeSeries  // of the cluster's nodes, by MAC address
}

// probeSeries has the first and the last of a node's probes that are less than maxProbeSeriesGap apart.
type probeSeries struct{ first, last time.Time }

// A series is a watch after linkProbeSeriesAfter, which is longer than a handover or a split brain.
const maxProbeSeriesGap, linkProbeSeriesAfter = 3 * time.Second, 10 * time.Second

// isLinkProbe records a packet of another node, and reports whether that node only watches the holder. A standby does so
// all the time, which is no reason for gratuitous ARP.
func (state *lanAddress) isLinkProbe(claim model.AddressClaim) bool {
	if state.probeSeriesByMAC == nil {
		state.probeSeriesByMAC = map[string]probeSeries{}
	}
	series := state.probeSeriesByMAC[claim.MAC]
	if !claim.Probing || time.Since(series.last) >= maxProbeSeriesGap {
		series.first = time.Now()
	}
	series.last = time.Now()
	state.probeSeriesByMAC[claim.MAC] = series
	return time.Since(series.first) >= linkProbeSeriesAfter
}

// reannounceNewVIPsOnLink announces the other new VIPs of a link once more, when a standby is first heard there. The link may have
// been silent until now, and a standby probes for only one VIP. The caller holds the lock.
func (c *LANDetector) reannounceNewVIPsOnLink(claim model.AddressClaim) {
	delete(c.awaitingStandbyProbe, claim.Addr)
	for addr, state := range c.awaitingStandbyProbe {
		if state.mayBind && state.binding.Interface == claim.Interface {
			c.config.Announcer.Repeat(state.binding)
			delete(c.awaitingStandbyProbe, addr)
		}
	}
}

// foreignHost is another host that uses the address of a VIP.
type foreignHost struct {
	iface    string
	lastSeen time.Time
}

func (state *lanAddress) finding(node string) reason.Finding {
	var hosts []reason.Finding
	for _, mac := range slices.Sorted(maps.Keys(state.conflictingHosts)) {
		hosts = append(hosts, reason.UsesAddress.For(mac, state.conflictingHosts[mac].iface, node))
	}
	kind := reason.Taken
	if state.mayBind {
		kind = reason.Contested
	}
	return kind.For(state.binding.Addr, reason.Join(hosts, ", ", maxNamedHosts)).AtVIP(state.vip)
}

// Findings describes the conflicting hosts of each address that has any.
func (c *LANDetector) Findings() (all map[netip.Addr]reason.Finding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, state := range c.addresses {
		if len(state.conflictingHosts) > 0 && !state.isEarlyProbe() {
			if all == nil {
				all = map[netip.Addr]reason.Finding{}
			}
			all[addr] = state.finding(c.config.Node)
		}
	}
	return all
}

// addHost remembers a foreign host and makes an event if the host is new. changed says that the
// message about the address changes. The caller holds the lock.
func (c *LANDetector) addHost(state *lanAddress, claim model.AddressClaim) (changed bool) {
	if host := state.conflictingHosts[claim.MAC]; host != nil {
		host.iface, host.lastSeen = claim.Interface, claim.At
		return false
	}
	if len(state.conflictingHosts) == maxConflictingHosts {
		return false
	}
	state.conflictingHosts[claim.MAC] = &foreignHost{
		iface:    claim.Interface,
		lastSeen: claim.At,
	}
	c.config.Found.Inc()
	c.recordEvent(state, corev1.EventTypeWarning, v1alpha1.VIPReasonConflict,
		reason.Sentences(state.finding(c.config.Node).In(c.config.Wording).String()))
	return true
}

// removeHost forgets a foreign host and makes an event. The caller holds the lock.
func (c *LANDetector) removeHost(state *lanAddress, mac string) {
	delete(state.conflictingHosts, mac)
	c.recordEvent(state, corev1.EventTypeNormal, v1alpha1.VIPReasonNoConflict,
		fmt.Sprintf("node %s: the address conflict is resolved, because host %s no longer uses the address", c.config.Node, mac))
}

func (c *LANDetector) recordEvent(state *lanAddress, kind, code, message string) {
	if state.vip != nil {
		c.config.Recorder.Event(state.vip, kind, code, message)
	}
}

// expireHosts forgets the foreign hosts that were silent for conflictExpiry. expired says that at
// least one host was forgotten.
func (c *LANDetector) expireHosts(now time.Time) (expired bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, state := range c.addresses {
		for mac, host := range state.conflictingHosts {
			// The heartbeat with the MAC address of a peer may have come after the peer's packet.
			isPeer := !c.isForeignLocked(mac) && (state.mayBind || !c.blocksBinding(state, model.AddressClaim{MAC: mac}))
			if isPeer || now.Sub(host.lastSeen) >= conflictExpiry {
				c.removeHost(state, mac)
				expired = true
			}
			if isPeer && !state.mayBind && len(state.conflictingHosts) == 0 {
				state.freeProbesNeeded = 0
				state.nextProbeAt = now
			}
		}
	}
	return expired
}
