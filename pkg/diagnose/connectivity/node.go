package connectivity

import (
	"context"
	"errors"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// maxVIPs limits the VIPs of one question, and so the packets to neighbours and routers.
	maxVIPs = 32
	// askTimes is how often a node asks its neighbours for a VIP. A busy host answers late.
	askTimes = 4
	// repairTime is what a speaker gets to bring its plan into the kernel, or to repair it.
	repairTime = time.Second
)

// Speaker is the running speaker of a node. Several goroutines call the methods.
type Speaker interface {
	// VIPs returns all VIPs.
	VIPs() []*v1alpha1.VIP
	// Part returns the last plan of a VIP, or nil.
	VIPPlan(vip string) *plan.VIPPlan
	// OwnPods returns the pods of a frontend on this node.
	OwnPods(*v1alpha1.VIP, *v1alpha1.Frontend) []netip.AddrPort
	// Route returns the routers that were sent the route of a VIP, and what keeps it from others.
	Route(vip *v1alpha1.VIP) (routers []string, problems string)
}

// Kernel reads the state of a node, and asks its neighbours. Several goroutines call the methods.
type Kernel interface {
	Interfaces() ([]model.Interface, error)
	// Ask returns the hosts that answer for addresses by ARP or NDP.
	Ask(context.Context, []model.Binding) (map[netip.Addr]model.AddressClaim, error)
	// Gateways returns the default gateways.
	Gateways() []model.Gateway
	// LacksRoute reports whether a router says that it has no route for a VIP.
	LacksRoute(link string, router, vip netip.Addr) bool
	// Screen tells what the firewalls do with packets of clients that arrive on an interface. The VIP may be nil.
	Screen(link string, vip *model.VIP, clients map[model.Frontend][]netip.Addr) map[model.Frontend]Firewall
	// ScreenAnswers returns a chain that surely drops the answers of a backend to all clients, if there is one.
	ScreenAnswers(link string, to model.Frontend, backends []netip.AddrPort, clients []netip.Addr) Firewall
	// Opens returns an error if the node lacks the address of a frontend, or has its port closed.
	Opens(model.Frontend) error
	// Server returns the IPVS service of a frontend. The error names what the kernel lacks for the frontend.
	Server(model.Frontend) (model.VirtualService, error)
	// Trace begins to trace the packets of servers. The function returns them when its context ends.
	Trace(servers, clients []netip.Addr) (func(context.Context) ([]model.TraceEvent, error), error)
	// Tracked returns the conntrack entries of connections to VIPs, and whether these are all.
	Tracked(vips []netip.Addr) (tracked []model.ConntrackEntry, all bool)
	// Gauges reads the counters of the kernel and the relay.
	Gauges() Gauges
	WayBack(vip, client netip.Addr) WayBack
}

// Node answers questions about one node.
type Node struct {
	name    string
	speaker Speaker
	kernel  Kernel
	tries   *tries
}

// NewNode returns a Node. All its questions share one limit of connections.
func NewNode(name string, speaker Speaker, kernel Kernel) *Node {
	return &Node{name: name, speaker: speaker, kernel: kernel, tries: newTries()}
}

// Answer tries the node's part of the way, within five seconds.
func (n *Node) Answer(ctx context.Context, q Question) (Findings, error) {
	if q.Service == "" && q.VIP == "" {
		return Findings{}, errors.New("the question names neither a Service nor a VIP")
	}
	return n.answer(ctx, q, maxVIPs)
}

// AnswerOwner is like Answer, for the owner of the host, who may ask for all VIPs.
func (n *Node) AnswerOwner(ctx context.Context, q Question) (Findings, error) {
	return n.answer(ctx, q, math.MaxInt)
}

func (n *Node) answer(ctx context.Context, q Question, mostVIPs int) (Findings, error) {
	interfaces, err := n.kernel.Interfaces()
	if err != nil {
		return Findings{}, err
	}
	findings := Findings{VIPs: map[string]*VIPFindings{}}
	var looks []*look
	for _, vip := range n.speaker.VIPs() {
		frontends, selected := q.Frontends(vip)
		if !selected || len(looks) == mostVIPs {
			continue
		}
		findings.VIPs[vip.Name] = &VIPFindings{Ports: map[string]*PortFindings{}}
		looks = append(looks, &look{
			Node: n, question: q, vip: vip, addr: addressOf(vip), frontends: frontends, interfaces: interfaces,
			part: n.speaker.VIPPlan(vip.Name), found: findings.VIPs[vip.Name],
		})
	}
	try := func() {
		var work sync.WaitGroup
		for _, look := range looks {
			look.start(ctx, &work)
		}
		work.Wait()
	}
	if q.Thorough && len(looks) > 0 {
		n.observe(ctx, q, looks, &findings, try)
	} else {
		try()
	}
	return findings, nil
}

// look is the work for one VIP. Each of its goroutines writes other fields of found.
type look struct {
	*Node
	question   Question
	vip        *v1alpha1.VIP
	addr       netip.Addr
	frontends  []*v1alpha1.Frontend
	interfaces []model.Interface
	part       *plan.VIPPlan // may be nil
	found      *VIPFindings
}

func (l *look) start(ctx context.Context, work *sync.WaitGroup) {
	part := l.part
	l.found.Serves = part != nil && part.Serves()
	link, network := l.linkOf(l.addr)
	if l.vip.Spec.OnLAN() {
		link, _ = plan.Interface(l.interfaces, l.addr, l.vip.Spec.Interfaces) // the node may be elsewhere
		work.Go(func() { l.askNeighbours(ctx, link) })
	}
	l.found.Interface, l.found.Network = link, network
	if l.vip.Spec.ByBGP() && l.found.Serves {
		l.found.Routers, l.found.RouteProblem = l.speaker.Route(l.vip)
		work.Go(l.askRouters)
	} else if l.found.Serves && !network.IsValid() {
		work.Go(l.askGateway)
	}
	isClient := l.question.Clients[l.vip.Name] == l.name && l.name != ""
	balances := part != nil && (l.found.Serves || l.question.Standby || isClient)
	if !balances && !l.question.Thorough {
		return
	}
	for _, f := range l.frontends {
		port := &PortFindings{}
		l.found.Ports[portOf(f)] = port
		if balances {
			port.Backends = backendsOf(part, keyOf(l.addr, f), f.HealthCheck)
			l.startPort(ctx, work, f, port, isClient)
		}
		l.addOwnPods(f, port)
		work.Go(func() { l.tries.backends(ctx, port.Backends, l.methodFor(f)) })
	}
	if balances {
		work.Go(func() { l.screen(part) })
	}
}

// startPort looks at a frontend of a node that serves it, or may soon.
func (l *look) startPort(ctx context.Context, work *sync.WaitGroup, f *v1alpha1.Frontend, port *PortFindings, isClient bool) {
	key := keyOf(l.addr, f)
	port.NoRelay = l.part.NoRelay
	port.Remarks = plan.RemarksOn(l.part.Remarks, types.NamespacedName{Namespace: f.Service.Namespace, Name: f.Service.Name})
	work.Go(func() { l.readTables(ctx, key, port) })
	call := func() *Call {
		found := l.tries.call(ctx, l.question.callFor(l.addr, f, nodeCalls/len(l.frontends)))
		return &found
	}
	switch {
	case l.part.State.UsesServiceProxy(key):
		work.Go(func() { port.Proxy = call() })
	case !isClient || f.IsDelegated() || l.part.State == nil:
	case slices.Contains(l.part.State.DeniedLocally, key):
		port.Client = &Call{Detail: "the source ranges exclude the node"}
	case !isMasqueraded(f) && (l.found.Serves || l.part.State.IsDSRBackend(key)):
		port.Client = &Call{Detail: "it has the VIP itself, so the backends cannot answer it"}
	default:
		work.Go(func() { port.Client = call() })
	}
}

// addOwnPods adds the node's own pods to the backends. No NetworkPolicy and no network stands between the two.
func (l *look) addOwnPods(f *v1alpha1.Frontend, port *PortFindings) {
	if !l.question.Thorough || l.found.Serves {
		return
	}
	for _, pod := range l.speaker.OwnPods(l.vip, f) {
		if !slices.ContainsFunc(port.Backends, func(b Backend) bool { return b.Addr == pod }) {
			port.Backends = append(port.Backends, Backend{Addr: pod})
		}
	}
}

// methodFor returns how the node tries the backends of a frontend.
func (l *look) methodFor(f *v1alpha1.Frontend) method {
	m := method{proto: model.Protocol(f.Protocol), check: l.question.requestFor(f), once: l.question.Trace}
	m.check.ProxyProtocol = plan.ProxyProtocolOf(f)
	if l.part != nil {
		m.checks = checksOf(l.part, keyOf(l.addr, f), f.HealthCheck)
	}
	return m
}

// linkOf returns the interface that has the network of an address.
func (l *look) linkOf(addr netip.Addr) (string, netip.Prefix) {
	for _, item := range l.interfaces {
		if i := slices.IndexFunc(item.Prefixes, func(p netip.Prefix) bool { return p.Contains(addr) }); i >= 0 {
			return item.Name, item.Prefixes[i].Masked()
		}
	}
	return addr.Zone(), netip.Prefix{}
}

// askNeighbours asks who has the VIP. The holder hears only other hosts, so it asks once.
func (l *look) askNeighbours(ctx context.Context, link string) {
	for i := 0; i < askTimes && link != ""; i++ {
		hosts, err := l.kernel.Ask(ctx, []model.Binding{{Addr: l.addr, Interface: link}})
		if err != nil {
			return
		}
		l.found.Asked = true
		if !hosts[l.addr].Probing {
			l.found.MAC = hosts[l.addr].MAC
		}
		if l.found.MAC != "" || l.found.Serves {
			return
		}
	}
}

// askRouters asks the routers on the node's links whether they use the route.
func (l *look) askRouters() {
	lacking := slices.Clone(l.found.Routers)
	var work sync.WaitGroup
	for i, name := range lacking {
		work.Go(func() {
			router, _ := netip.ParseAddr(name) // an invalid address has no link
			if link, _ := l.linkOf(router); link == "" || !l.lacksRoute(link, router) {
				lacking[i] = ""
			}
		})
	}
	work.Wait()
	l.found.Lacking = slices.DeleteFunc(lacking, func(name string) bool { return name == "" })
}

// askGateway asks the gateway on the VIP's link whether it has a route to the VIP.
func (l *look) askGateway() {
	for _, gateway := range l.kernel.Gateways() {
		if gateway.Interface == l.found.Interface && gateway.ForIPv6 == l.addr.Is6() && !gateway.Backup {
			if l.lacksRoute(gateway.Interface, gateway.Addr) {
				l.found.Unrouted = gateway.Addr.String()
			}
			return
		}
	}
}

// lacksRoute asks again if a router says no, because a router needs a moment for a new route.
func (l *look) lacksRoute(link string, router netip.Addr) bool {
	if !l.kernel.LacksRoute(link, router, l.addr) {
		return false
	}
	time.Sleep(repairTime)
	return l.kernel.LacksRoute(link, router, l.addr)
}

// readTables compares the kernel with the plan. Only a difference that lasts counts.
func (l *look) readTables(ctx context.Context, key model.Frontend, port *PortFindings) {
	l.compare(key, port)
	if port.Unplanned+port.Missing == "" {
		return
	}
	select {
	case <-ctx.Done():
	case <-time.After(repairTime):
		l.compare(key, port)
	}
}

func (l *look) compare(key model.Frontend, port *PortFindings) {
	port.Unplanned, port.Missing, port.Active = "", "", 0
	part := l.speaker.VIPPlan(l.vip.Name)
	if part == nil {
		part = &plan.VIPPlan{}
	}
	planned, found := part.State.VirtualService(key)
	switch {
	case !found && part.State.IsDSRBackend(key), !l.found.Serves:
		return
	case part.State.UsesServiceProxy(key):
		if err := l.kernel.Opens(key); err != nil {
			port.Missing = err.Error()
		}
		return
	case !found && part.Problem != nil:
		port.Unplanned = part.Problem.Error()
		return
	case !found:
		port.Unplanned = "the speaker has not planned the port yet"
		return
	}
	server, err := l.kernel.Server(key)
	for _, backend := range server.Backends {
		if backend.Weight > 0 {
			port.Active++
		}
	}
	if err != nil {
		port.Missing = err.Error()
	} else if planned.TakesConnections() && port.Active == 0 {
		port.Missing = "IPVS has none of the backends"
	}
}
