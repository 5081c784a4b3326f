package tunnelprobe

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

var vip4, vip6 = netip.MustParseAddr("198.51.100.1"), netip.MustParseAddr("fd51::1")

// faults say what a network does to the probes. The functions may be nil.
type faults struct {
	// drops reports whether a packet between two nodes is lost before a step.
	drops func(from, to string, step model.ProbeStep, port uint16, size int) bool
	// delay returns how long a message takes, or less than 0 if it is lost.
	delay func(from, to string) time.Duration
	// frozenNode is a node that does not send keepalives.
	frozenNode string
	// podMTU is the MTU of the routes to pods of other nodes.
	podMTU int
	// nodeMTU returns the MTU of a node's interface. The default is 1500.
	nodeMTU func(node string) int
	// blocksTCP says that no TCP passes between the nodes.
	blocksTCP bool
	// rejectsClient reports whether source ranges drop a tunneled packet with a source address.
	rejectsClient func(netip.Addr) bool
}

// network connects the Probers of some nodes, and simulates their kernels. Each node has a pod for each port.
type network struct {
	*testing.T
	nodes   map[string]*Prober
	names   []string
	entries []string

	calicoUsesIPIP atomic.Bool

	mu       sync.Mutex
	faults   faults
	passed   map[string]bool // keyed by node, step and probe number
	requests int
}

func addressesOf(node string) []netip.Addr {
	var i byte
	fmt.Sscanf(node, "n%d", &i)
	return []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, i}), netip.AddrFrom16([16]byte{0xfd, 15: i})}
}

func nodeOf(addr netip.Addr) string { return fmt.Sprintf("n%03d", addr.As16()[15]) }

// newNetwork starts the nodes. Client traffic enters the cluster at the first entries nodes. Call it in a synctest
// bubble.
func newNetwork(t *testing.T, nodes, entries, ports int, start faults) *network {
	n := &network{T: t, nodes: map[string]*Prober{}, passed: map[string]bool{}, faults: start}
	for i := range nodes {
		name := fmt.Sprintf("n%03d", i+1)
		n.names, n.nodes[name] = append(n.names, name), n.newNode(name)
	}
	n.entries = n.names[:entries]
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	// The sleep lets the goroutines of delayed messages finish.
	t.Cleanup(func() { cancel(); running.Wait(); time.Sleep(time.Minute) })
	for name, trials := range n.nodes {
		var servers []model.VirtualService
		for port := range ports {
			for vip, pod := range map[netip.Addr]string{vip4: "10.244.0.2:80", vip6: "[fd44::2]:80"} {
				servers = append(servers, servicesOf(model.Frontend{Addr: vip, Port: uint16(80 + port), Proto: model.TCP}, pod)...)
			}
		}
		trials.Set(model.NodeState{VIPs: model.Serving(servers...), Shared: model.Shared{TunnelEndpoints: addressesOf(name)}},
			clusterView{n, name})
		running.Go(func() { trials.Run(ctx) })
	}
	return n
}

// servicesOf returns the virtual services of a port with one pod on the node: the one without a mark, and the one for tunnels.
func servicesOf(port model.Frontend, pod string) []model.VirtualService {
	backends := []model.Backend{{Addr: netip.MustParseAddrPort(pod)}}
	return []model.VirtualService{{Frontend: port, Backends: backends}, {Frontend: port.Decap(), Backends: backends}}
}

func (n *network) newNode(name string) *Prober {
	return New(Config{
		Node: name, Port: 7475, Changed: func() {}, Failed: func() {}, CalicoUsesIPIP: n.calicoUsesIPIP.Load,
		SendMessage: func(to string, data json.RawMessage) { n.tell(name, to, data) },
		Send:        func(packet []byte) error { return n.send(name, packet) },
		ProbePassed: func(step model.ProbeStep, number uint32) (bool, error) {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.passed[fmt.Sprint(name, step, number)], nil
		},
		Route: func(to netip.Addr) (int, netip.Addr) {
			mtu := 1500
			if of := n.now().nodeMTU; of != nil {
				mtu = of(name)
			}
			if pods := n.now().podMTU; pods > 0 && (to.String() == "10.244.0.2" || to.String() == "fd44::2") {
				mtu = pods
			}
			return mtu, firstOfFamily(addressesOf(name), to.Is6())
		},
	})
}

func (n *network) now() faults {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.faults
}

func (n *network) set(f faults) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faults = f
}

func (n *network) tell(from, to string, data json.RawMessage) {
	var delay time.Duration
	n.mu.Lock()
	n.requests++
	if n.faults.delay != nil {
		delay = n.faults.delay(from, to)
	}
	n.mu.Unlock()
	if delay >= 0 {
		time.AfterFunc(delay, func() { n.nodes[to].HandleMessage(from, data) })
	}
}

// parse returns the destination, the protocol and the payload of a packet.
func parse(packet []byte) (netip.Addr, byte, []byte) {
	if packet[0]>>4 == 4 {
		return netip.AddrFrom4([4]byte(packet[16:])), packet[9], packet[ipv4Header:]
	}
	return netip.AddrFrom16([16]byte(packet[24:])), packet[6], packet[ipv6Header:]
}

func (n *network) send(from string, packet []byte) error {
	to, proto, body := parse(packet)
	steps := []model.ProbeStep{model.StepAnswered}
	switch {
	case proto == unix.IPPROTO_UDP:
	case proto != unix.IPPROTO_TCP:
		steps = append([]model.ProbeStep{stepSent}, probeSteps...)
		if rejects := n.now().rejectsClient; rejects != nil && to.Is4() && rejects(netip.AddrFrom4([4]byte(body[12:]))) {
			steps = steps[:slices.Index(steps, model.StepRouted)]
		}
		_, _, body = parse(body)
	case n.now().blocksTCP:
		return nil
	case body[13] == syn|ack:
		steps = []model.ProbeStep{stepSYNACK, model.StepAnswered}
	case be.Uint16(body) == probePort:
	case body[13] == syn:
		steps = []model.ProbeStep{model.StepClientSYN}
	default:
		steps = []model.ProbeStep{model.StepClientACK}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, step := range steps {
		if n.faults.drops != nil && n.faults.drops(from, nodeOf(to), step, be.Uint16(body[2:]), len(packet)) {
			if step == stepSent {
				return unix.EPERM
			}
			return nil
		}
		n.passed[fmt.Sprint(nodeOf(to), step, be.Uint32(body[magicOffset+4:]))] = true
	}
	return nil
}

// clusterView is the Cluster of one node.
type clusterView struct {
	*network
	self string
}

func (v clusterView) Entries(netip.Addr) []string        { return v.entries }
func (v clusterView) Addresses(node string) []netip.Addr { return addressesOf(node) }

func (v clusterView) LivedSince(node string, _ time.Duration) bool { return node != v.now().frozenNode }

func (v clusterView) Senders() []string { return v.Partners() }

func (v clusterView) Partners() []string {
	return slices.DeleteFunc(slices.Clone(v.names), func(node string) bool { return node == v.self })
}

// failureReasons returns why a node does not accept tunneled packets for a port of each family.
func (n *network) failureReasons(node string, port uint16) (v4, v6 string) {
	n.Helper()
	result := n.nodes[node].Result()
	if !result.Probed4 || !result.Probed6 {
		n.Fatalf("%s has no result: %+v", node, result)
	}
	of := func(vip netip.Addr) string {
		return result.TunnelFailures.Of(model.Frontend{Addr: vip, Port: port, Proto: model.TCP})
	}
	return of(vip4), of(vip6)
}

// wantOpen checks that the nodes accept tunneled packets for port 80 during the whole time.
func (n *network) wantOpen(during time.Duration, nodes ...string) {
	n.Helper()
	for end := time.Now().Add(during); !time.Now().After(end); advance(100 * time.Millisecond) {
		for _, node := range nodes {
			if v4, v6 := n.failureReasons(node, 80); v4+v6 != "" {
				n.Fatalf("%s is closed: IPv4 %q, IPv6 %q", node, v4, v6)
			}
		}
	}
}
