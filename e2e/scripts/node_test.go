package scripts

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/proxyproto"
	"github.com/fairlead/fairlead/pkg/model"
)

const lanInterface = "eth0"

// maxNodes is the number of candidates in a large cluster.
const maxNodes = 16

var lanNetworks = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24"), netip.MustParsePrefix("2001:db8::/64")}

// node is a machine. Node nK has the addresses 192.0.2.K and 2001:db8::K, and its pods are in
// 10.244.K.0/24 and fd00:244:K::/64. The world's mu guards the fields that change.
type node struct {
	*world
	name      string
	number    int
	addresses []netip.Addr
	mac       string

	podNetworks []netip.Prefix

	kernel         *kernel         // nil: the node has no power
	speaker        *speakerProcess // the last one
	relay          proxyproto.Fake
	cuts           []string
	clockSkew      time.Duration       // of the wall clock
	dropStep       model.ProbeStep     // packets in tunnels do not come this far
	unrouted       map[netip.Addr]bool // the node has no route to these addresses
	missingModules []string            // schedulers, or ip_vs
	costs          map[string]int      // see printCosts
	logOffset      int                 // see printPhases
	arpSent        arpMeter

	watchLags map[string]time.Duration // by resource

	backendsHang      bool         // its pods and servers do not answer
	proxyUsesIPVS     bool         // the node has the device of kube-proxy in ipvs mode
	noPolicyLoop      bool         // the kernel refuses the devices of the policy loop
	ipvsRefuses       bool         // every write to IPVS fails
	unlistedAddresses []netip.Addr // its addresses that the Node lacks
	hostPorts         []model.Frontend
}

func newNode(w *world, name string) (*node, error) {
	number, err := strconv.Atoi(strings.TrimPrefix(name, "n"))
	if err != nil || number < 1 || number > maxNodes {
		return nil, fmt.Errorf("node %q: write n1 to n%d", name, maxNodes)
	}
	return &node{
		world: w, name: name, number: number, mac: fmt.Sprintf("02:00:00:00:00:%02d", number),
		costs: map[string]int{}, watchLags: map[string]time.Duration{},
		addresses: []netip.Addr{netip.MustParseAddr(fmt.Sprint("192.0.2.", number)), netip.MustParseAddr(fmt.Sprint("2001:db8::", number))},
		podNetworks: []netip.Prefix{
			netip.MustParsePrefix(fmt.Sprintf("10.244.%d.0/24", number)), netip.MustParsePrefix(fmt.Sprintf("fd00:244:%d::/64", number)),
		},
	}, nil
}

func (n *node) isCut(ways ...string) bool {
	return n.kernel == nil || slices.ContainsFunc(n.cuts, func(cut string) bool { return slices.Contains(ways, cut) })
}

func (n *node) canSend() bool    { return !n.isCut("lan", "carrier", "hosts", "out") }
func (n *node) canReceive() bool { return !n.isCut("lan", "carrier", "hosts", "in") }

// answersARPFor reports whether the node's kernel answers ARP or NDP for a VIP.
func (n *node) answersARPFor(vip netip.Addr) bool {
	return n.kernel != nil && model.Binds(must(n.kernel.addresses.Bound()), vip)
}

func (n *node) link() netif.Interface {
	return netif.Interface{
		Name: lanInterface, Up: !slices.Contains(n.cuts, "carrier"), MAC: must(net.ParseMAC(n.mac)),
		Prefixes: lanNetworks,
	}
}

// sourceIP is the node's own address in the family of a pod.
func (n *node) sourceIP(pod netip.Addr) netip.Addr {
	if pod.Is4() {
		return n.addresses[0]
	}
	return n.addresses[1]
}

func (n *node) blockingChains(context.Context) (map[netip.Addr]string, error) {
	chains := map[netip.Addr]string{}
	n.locked(func() {
		for addr := range n.firewalledAddresses {
			chains[addr] = "chain input"
		}
	})
	return chains, nil
}

// missingModule tells what the kernel lacks, as a speaker finds it out at its start and at each resync.
func (n *node) missingModule() (lack model.MissingModule) {
	n.locked(func() {
		if slices.Contains(n.missingModules, model.ModuleIPVS) {
			lack.Module = model.ModuleIPVS
		} else if slices.Contains(n.missingModules, "mh") {
			lack = model.MissingModule{Module: model.ModuleMaglev, Instead: "wrr"}
		}
	})
	return lack
}

// kill ends the node's speaker without a word. The node goes on with a copy of its kernel, so that the
// goroutines of the process change nothing while they end.
func (n *node) kill() {
	if p := n.speaker; p != nil {
		n.locked(func() {
			if !p.dead {
				p.dead, n.kernel = true, n.kernel.clone(n)
				n.router.onSpeakerExit(n)
			}
		})
		p.kill()
	}
}

// kernel is the state of a node that outlives its speaker. Unlike the fakes, it ends lifetimes.
type kernel struct {
	table     *nftables.Fake
	ipvs      *ipvs.Fake
	addresses *netif.Fake
	counters  *kernelCounters
	// tableDeleted says that another program has deleted the table, and no speaker has restored it.
	tableDeleted       atomic.Bool
	flushedPodsPrinted int
	// ipvsWrites counts since the last printBinding, and ipvsWritesAtBinding is its value when a VIP was last bound.
	ipvsWrites, ipvsWritesAtBinding atomic.Int64

	connections *connectionTable
	handovers   *handoverSets

	mu          sync.Mutex
	expiresAt   map[model.Binding]time.Time
	routedUntil time.Time
}

func newKernel(n *node) *kernel {
	k := &kernel{
		table: nftables.NewFake(), ipvs: ipvs.NewFake(), addresses: netif.NewFake(n.links()...),
		counters: newKernelCounters(), connections: &connectionTable{}, handovers: newHandoverSets(), expiresAt: map[model.Binding]time.Time{},
	}
	k.syncWithNode(n)
	return k
}

// syncWithNode gives the kernel the interfaces and the faults of its node.
func (k *kernel) syncWithNode(n *node) {
	// As flannel does, the network plugin gives the node the first address of each podCIDR.
	k.addresses.SetOwn(slices.Concat(n.addresses, n.dataAddresses(), n.unlistedAddresses, model.Map(n.podNetworks, netip.Prefix.Addr))...)
	k.addresses.SetInterfaces(n.links()...)
	k.ipvs.RemoveSchedulers(n.missingModules...)
	k.ipvs.FailOn(func(ipvs.Change) error { k.ipvsWrites.Add(1); return nil })
	if n.ipvsRefuses {
		k.ipvs.FailOn(func(ipvs.Change) error { return errors.New("cannot allocate memory") })
	}
	k.table.SetHostPorts(n.hostPorts...)
	noLoop := n.noPolicyLoop
	k.addresses.FailOn(func(b model.Binding) error {
		if noLoop && b.Interface == model.LoopOut {
			return errors.New("run modprobe veth")
		}
		return nil
	})
}

func (k *kernel) clone(n *node) *kernel {
	c := newKernel(n)
	c.counters, c.connections, c.handovers = k.counters, k.connections, k.handovers
	if len(k.table.List().Parts) > 0 {
		c.table = nftables.NewFake(k.table.State())
	}
	c.ipvs = ipvs.NewFake(must(k.ipvs.VirtualServices())...)
	c.syncWithNode(n)
	must(c.addresses.SyncNextHops(k.addresses.NextHops()))
	must(c.addresses.SyncHandoverRoutes(keepingOf(k.addresses.Successors())))
	bound := must(k.addresses.Bound())
	c.addresses.Bind(bound, time.Second)
	must(c.addresses.Route(k.addresses.Routed(), time.Second))
	must(c.addresses.ConfigureDSR(k.addresses.DSRBackends()))
	must(c.addresses.ConfigureDecap(k.addresses.DecapVIPs(), nil))
	for _, device := range k.addresses.TunnelsUp() {
		must(c.addresses.BringUpTunnel(device))
	}
	c.tableDeleted.Store(k.tableDeleted.Load())
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, b := range bound {
		c.expiresAt[b] = k.expiresAt[b]
	}
	c.routedUntil = k.routedUntil
	return c
}

// expire removes the addresses whose lifetime has ended.
func (k *kernel) expire() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for b, until := range k.expiresAt {
		if !time.Now().Before(until) {
			delete(k.expiresAt, b)
			k.addresses.Expire(b)
		}
	}
	if !time.Now().Before(k.routedUntil) {
		must(k.addresses.Route(nil, 0))
	}
}

// expiringAddresses is a process's way to the addresses of a kernel. A frozen process prolongs no lifetime.
type expiringAddresses struct {
	*netif.Fake
	kernel  *kernel
	process *process
}

func (t expiringAddresses) prolong(bindings []model.Binding, lifetime time.Duration) {
	t.kernel.mu.Lock()
	defer t.kernel.mu.Unlock()
	for _, b := range bindings {
		t.kernel.expiresAt[b] = time.Now().Add(t.Lifetime(b))
	}
	if bindings == nil && lifetime > 0 {
		t.kernel.routedUntil = time.Now().Add(lifetime)
	}
}

func (t expiringAddresses) Bind(bindings []model.Binding, lifetime time.Duration) map[netip.Addr]error {
	if !t.process.isRunning() {
		return nil
	}
	defer t.prolong(bindings, 0)
	t.kernel.ipvsWritesAtBinding.Store(t.kernel.ipvsWrites.Load())
	return t.Fake.Bind(bindings, lifetime)
}

func (t expiringAddresses) Refresh(bindings []model.Binding, lifetime time.Duration) error {
	if !t.process.isRunning() {
		return nil
	}
	defer t.prolong(bindings, 0)
	return t.Fake.Refresh(bindings, lifetime)
}

func (t expiringAddresses) Route(vips []netip.Addr, lifetime time.Duration) (int, error) {
	if !t.process.isRunning() {
		return 0, nil
	}
	t.prolong(nil, lifetime)
	return t.Fake.Route(vips, lifetime)
}

// DefaultGateways, AddressesOf, Discard, HasNeighbour and LacksRoute make a node a routing.Network.
func (n *node) DefaultGateways() ([]model.Gateway, error) {
	return []model.Gateway{{Addr: routerAddress, Interface: lanInterface}}, nil
}

func (n *node) AddressesOf(string) ([]netip.Addr, error) { return n.addresses, nil }

func (n *node) Discard([]netip.Prefix, []string) error { return nil }

func (n *node) HasNeighbour(_ string, addr netip.Addr) (bool, error) {
	return addr == routerAddress, nil
}

func (n *node) LacksRoute(_ string, _, _, _ netip.Addr) (lacks bool, err error) {
	n.locked(func() { lacks = n.router.rejectsRoutes })
	return lacks, nil
}

// ProbeGateway, AskGateway and FirstGatewaySlot make a node a gateway.Neighbours.
func (n *node) ProbeGateway(gateway model.VIPGateway) (answered bool, err error) {
	link := gateway.Interface
	n.locked(func() { answered = n.sendsOn(link) && n.receivesOn(link) && !n.isCut("gateway") && !n.router.down })
	return answered, nil
}

func (n *node) AskGateway(model.VIPGateway, netip.Addr) error { return context.DeadlineExceeded }

func (n *node) FirstGatewaySlot() int { return 0 }

// probe is a connection of a health check.
func (p *process) probe(ctx context.Context, target model.Target) error {
	silent := false
	p.locked(func() {
		p.countCost("checks of " + target.Addr.String())
		backend := target.Addr.Addr()
		silent = p.silentBackends[backend] || p.node.checkConnects(backend) != nil || p.node.isBlockedByPolicy(backend)
		silent = silent || p.isDeadNodePort != nil && p.isDeadNodePort(target.Addr)
	})
	if !silent {
		return nil
	}
	_ = sleep(ctx, 2*time.Second)
	return errors.New("no answer")
}
