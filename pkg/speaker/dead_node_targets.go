package speaker

import (
	"context"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// podNetwork follows the name of a node in the name of a second ping target: its next hop in the pod network.
	podNetwork = "/pods"
	// tunnelNetwork names a third target: the first addresses of such a node, to which tunnels go.
	tunnelNetwork = "/tunnels"
	// A check connects to askedBackends at most, and waits nextBackendAfter before it tries another.
	askedBackends, nextBackendAfter = 8, 50 * time.Millisecond
	// A search for new next hops ends after fruitlessLookups nodes without one, because a takeover waits for it. All nodes
	// have the same network plugin, and each search begins with other nodes.
	fruitlessLookups = 32
)

// backendIndex has a backend of each VIP on each host. The checks of the pinger read it from other goroutines.
type backendIndex struct {
	mu     sync.Mutex
	byHost map[string]map[plan.HostBackend]int
	// nodes has the nodes with backends. A deleted Node stays for as long as its backends do.
	nodes map[string]*plan.NodeInfo
}

// count adds backends (1) or removes them (-1), and reports whether a host has come or gone.
func (x *backendIndex) count(backends []plan.HostBackend, by int) (changed bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	hosts := len(x.byHost)
	for _, b := range backends {
		if x.byHost[b.Host] == nil {
			x.byHost[b.Host] = map[plan.HostBackend]int{}
		}
		x.byHost[b.Host][b] += by
		if x.byHost[b.Host][b] == 0 {
			delete(x.byHost[b.Host], b)
		}
		if len(x.byHost[b.Host]) == 0 {
			delete(x.byHost, b.Host)
		}
	}
	return len(x.byHost) != hosts
}

// on returns up to limit backends of a node that pass a test. Other goroutines than the reconcile must hold mu.
func (x *backendIndex) on(node *plan.NodeInfo, limit int, passes func(plan.HostBackend) bool) (found []netip.AddrPort) {
	hosts := []string{node.Name}
	for _, addr := range node.Addresses {
		hosts = append(hosts, addr.String())
	}
	for _, host := range hosts {
		for b := range x.byHost[host] {
			if len(found) == limit {
				return found
			}
			if passes(b) {
				found = append(found, b.Addr)
			}
		}
	}
	return found
}

// isFirstPod reports whether a new backend is a pod of a node that has been a backend only with its own addresses. The
// route to the node's pods is unknown until then.
func (x *backendIndex) isFirstPod(b plan.HostBackend) bool {
	node := x.nodes[b.Host]
	isPod := func(b plan.HostBackend) bool { return !slices.Contains(node.Addresses, b.Addr.Addr()) }
	return node != nil && isPod(b) && x.on(node, 1, isPod) == nil
}

func admitsNodes(b plan.HostBackend) bool { return b.TCP && !b.SeesClients }

// askBackends is a nodeping.Check. It opens TCP connections to backends of a node until one is accepted.
func (d *deadNodes) askBackends(ctx context.Context, target string, _ netip.Addr) nodeping.Evidence {
	name, onlyPods := strings.CutSuffix(target, podNetwork)
	var backends []netip.AddrPort
	d.backends.mu.Lock()
	if node := d.backends.nodes[name]; node != nil {
		backends = d.backends.on(node, askedBackends, admitsNodes)
		backends = append(backends, d.backends.on(node, 1, func(b plan.HostBackend) bool { return b.TCP && b.SeesClients })...)
		backends = slices.DeleteFunc(backends, func(b netip.AddrPort) bool { return onlyPods && slices.Contains(node.Addresses, b.Addr()) })
	}
	d.backends.mu.Unlock()
	asking, accepted := context.WithCancel(ctx)
	defer accepted()
	var work sync.WaitGroup
	for i, backend := range backends {
		work.Go(func() {
			select {
			case <-asking.Done():
			case <-time.After(time.Duration(i) * nextBackendAfter):
				if d.accepts(asking, backend) {
					accepted()
				}
			}
		})
	}
	work.Wait()
	if asking.Err() != nil && ctx.Err() == nil {
		return nodeping.Program
	}
	return nodeping.Silence
}

func (d *deadNodes) accepts(ctx context.Context, backend netip.AddrPort) bool {
	if d.config.Probe != nil {
		return d.config.Probe(ctx, model.Target{Addr: backend}) == nil
	}
	return nodeping.TCP(backend.Port())(ctx, "", backend.Addr()) == nodeping.Program
}

// chooseTargets returns the other nodes with backends, and the next hops. Pings take the same way as connections.
// Pings go to a node's next hop in the pod network if the next hop answers, and else to the node's first addresses.
func (d *deadNodes) chooseTargets(all []plan.NodeInfo, status election.Status) map[string]nodeping.Target {
	nodes := map[string]*plan.NodeInfo{}
	for name, node := range d.backends.nodes {
		if len(d.backends.byHost[name]) > 0 {
			nodes[name] = node
		}
	}
	for i := range all {
		node := &all[i]
		hasBackends := d.backends.on(node, 1, func(plan.HostBackend) bool { return true }) != nil
		if node.Name != d.config.Node && len(node.Addresses) > 0 && (hasBackends || d.nextHops[node.Name]) {
			nodes[node.Name] = node
		}
	}
	lookups := 0
	if d.rerouted.Swap(false) {
		lookups = fruitlessLookups
	}
	targets := map[string]nodeping.Target{}
	reportedDead := deadNodesIn(status.Speakers) // this speaker may have rested, or had no backends there
	for name, node := range nodes {
		_, exists := findNode(all, name)
		target := nodeping.Target{Speaker: d.speakerState(node, exists, status), WasDead: d.byHost[name] != "" || reportedDead[name]}
		target.Addresses = d.podNextHop(node, lookups > 0)
		if target.Addresses == nil {
			lookups--
		} else {
			way := target
			way.Node = name
			targets[name+podNetwork] = way
			if d.backends.on(node, 1, func(b plan.HostBackend) bool { return b.SeesClients }) != nil {
				targets[name+tunnelNetwork] = nodeping.Target{Addresses: firstAddresses(node)}
			}
		}
		atNode := func(b plan.HostBackend) bool { return slices.Contains(node.Addresses, b.Addr.Addr()) }
		if target.Addresses == nil || d.nextHops[name] || slices.Contains(d.result.Unknown, name+podNetwork) ||
			d.backends.on(node, 1, atNode) != nil {
			target.Addresses = firstAddresses(node)
			targets[name] = target
		}
	}
	d.backends.mu.Lock()
	defer d.backends.mu.Unlock()
	d.backends.nodes = nodes
	return targets
}

func firstAddresses(node *plan.NodeInfo) []netip.Addr {
	return slices.DeleteFunc([]netip.Addr{node.Address(true), node.Address(false)}, func(addr netip.Addr) bool { return !addr.IsValid() })
}

// speakerState tells the pinger what the election knows. A NetworkPolicy may keep nodes from pods that see their clients,
// so the silence of these pods proves nothing.
func (d *deadNodes) speakerState(node *plan.NodeInfo, exists bool, status election.Status) nodeping.SpeakerState {
	info, known := status.Reported[node.Name]
	_, lives := status.Speakers[node.Name]
	gone := !exists || known && status.Settled && !info.Resting && (!lives || slices.Contains(status.Silent, node.Name))
	switch {
	case info.ShuttingDown:
		return nodeping.SpeakerShutsDown
	case gone && d.backends.on(node, 1, admitsNodes) != nil:
		return nodeping.SpeakerGone
	}
	return nodeping.SpeakerRuns
}

// podNextHop returns the address of a node to which its pods are routed, unless that is a first address. It is on
// a second network, or in an overlay. The route may end with the node, so the address stays until it does not answer.
func (d *deadNodes) podNextHop(node *plan.NodeInfo, rerouted bool) []netip.Addr {
	last := d.watched[node.Name+podNetwork].Addresses
	if d.config.GatewayTo == nil || last != nil && !slices.Contains(d.result.Unknown, node.Name+podNetwork) {
		return last
	}
	if last == nil && !rerouted && reflect.DeepEqual(d.backends.nodes[node.Name], node) {
		return nil // or each change of one node would look up the routes to all nodes
	}
	for _, ipv4 := range []bool{true, false} {
		isPod := func(b plan.HostBackend) bool {
			return b.Addr.Addr().Is4() == ipv4 && !slices.Contains(node.Addresses, b.Addr.Addr())
		}
		for _, pod := range d.backends.on(node, 1, isPod) {
			hop := d.config.GatewayTo(pod.Addr())
			inPods := slices.ContainsFunc(node.PodNetworks, func(network netip.Prefix) bool { return network.Contains(hop) })
			if hop != node.Address(hop.Is4()) && (inPods || slices.Contains(node.Own, hop)) {
				return []netip.Addr{hop}
			}
		}
	}
	return nil
}
