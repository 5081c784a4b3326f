package speaker

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const (
	// rivalsMost limits how many hosts are remembered for one address. Without the limit, a host
	// that makes up MAC addresses could fill the memory.
	rivalsMost = 16
	// rivalsNamed limits how many hosts a message names.
	rivalsNamed = 3
)

// contested is the state of a held or wanted address.
type contested struct {
	binding      model.Binding
	vip          *v1alpha1.VIP
	claimedAt    time.Time         // when the node began to acquire the VIP; zero after it has got the VIP
	free         bool              // this node may bind the address
	foundFree    time.Time         // when a probe found the address free; zero: never probed
	probing      bool              // a probe is running
	nextProbe    time.Time         // when to probe again; zero: not planned
	probesNeeded int               // successful probes that are still needed
	rivals       map[string]*rival // foreign hosts heard recently, by MAC address
}

// rival is a foreign host that uses an address.
type rival struct {
	iface  string
	last   time.Time
	claims bool // false: the host has only probed the address
}

func (state *contested) finding(node string) reason.Finding {
	var hosts []string
	for _, mac := range slices.Sorted(maps.Keys(state.rivals)) {
		use := "asks for it"
		if state.rivals[mac].claims {
			use = "uses it"
		}
		hosts = append(hosts, fmt.Sprintf("host %s %s (heard on %s of node %s)", mac, use, state.rivals[mac].iface, node))
	}
	if more := len(hosts) - rivalsNamed; more > 0 {
		hosts = append(hosts[:rivalsNamed], fmt.Sprintf("%d more", more))
	}
	kind := reason.Taken
	if state.free {
		kind = reason.Contested
	}
	return kind.For(state.binding.Addr, strings.Join(hosts, ", "))
}

// findings names the rivals of each address that has any.
func (c *conflicts) findings() (all map[netip.Addr]reason.Finding) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for addr, state := range c.addresses {
		if len(state.rivals) > 0 && !state.isClaim() {
			if all == nil {
				all = map[netip.Addr]reason.Finding{}
			}
			all[addr] = state.finding(c.config.Node)
		}
	}
	return all
}

// addRival remembers a foreign host and makes an event if the host is new. news says that the
// message about the address changes. The caller holds the lock.
func (c *conflicts) addRival(state *contested, sighting model.AddressClaim) (news bool) {
	if host := state.rivals[sighting.MAC]; host != nil {
		news = !host.claims && !sighting.Probing
		host.iface, host.last, host.claims = sighting.Interface, sighting.At, host.claims ||
			!sighting.Probing
		return news
	}
	if len(state.rivals) == rivalsMost {
		return false
	}
	state.rivals[sighting.MAC] = &rival{
		iface:  sighting.Interface,
		last:   sighting.At,
		claims: !sighting.Probing,
	}
	c.config.Metrics.conflicts.Inc()
	c.event(state, corev1.EventTypeWarning, v1alpha1.VIPReasonConflict,
		state.finding(c.config.Node).String())
	return true
}

// removeRival forgets a foreign host and makes an event. The caller holds the lock.
func (c *conflicts) removeRival(state *contested, mac string) {
	delete(state.rivals, mac)
	c.event(state, corev1.EventTypeNormal, v1alpha1.VIPReasonNoConflict,
		fmt.Sprintf("node %s: host %s does not use the address any more", c.config.Node, mac))
}

func (c *conflicts) event(state *contested, kind, code, message string) {
	if state.vip != nil {
		c.config.Recorder.Event(state.vip, kind, code, message)
	}
}

// expireRivals forgets the foreign hosts that were silent for conflictExpiry. some says that at
// least one host was forgotten.
func (c *conflicts) expireRivals(now time.Time) (some bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, state := range c.addresses {
		for mac, host := range state.rivals {
			if now.Sub(host.last) >= conflictExpiry {
				c.removeRival(state, mac)
				some = true
			}
		}
	}
	return some
}
