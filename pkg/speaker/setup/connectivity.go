package setup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"syscall"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/dsrprobe"
	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/isolated"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/proxyproto"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/model"
)

// Prober returns this node's side of the connectivity test (kubectl fairlead test, fairlead-lb test).
func (l *Layers) Prober(name string, speaker connectivity.Speaker, announcer datapath.Announcer, relays *proxyproto.Watcher) *connectivity.Node {
	return connectivity.NewNode(name, speaker, connectivityKernel{l, announcer, relays})
}

// connectivityKernel implements connectivity.Kernel.
type connectivityKernel struct {
	*Layers
	announcer datapath.Announcer
	relays    *proxyproto.Watcher
}

func (p connectivityKernel) Trace(servers, clients []netip.Addr) (func(context.Context) ([]model.TraceEvent, error), error) {
	trace, err := nftables.StartTrace(p.node.Table, servers, clients)
	if err != nil {
		return nil, err
	}
	return trace.Follow, nil
}

// maxConntrackEntries limits the conntrack entries that a test reads.
const maxConntrackEntries = 50_000

func (p connectivityKernel) Conntrack(vips []netip.Addr) ([]model.ConntrackEntry, bool) {
	tracked, all, _ := nftables.ConntrackEntries(vips, maxConntrackEntries) // after an error, the test skips its conntrack checks
	return tracked, all
}

func (p connectivityKernel) Gauges() connectivity.Gauges {
	gauges := connectivity.Gauges{Counters: sysctl.Counters(), RelayResets: map[string]int64{}}
	gauges.Conntrack, gauges.ConntrackMax = sysctl.Conntrack()
	for service, counts := range p.relays.Counts() {
		gauges.RelayResets[service] = counts.Failed[proxyproto.OverLimit] + counts.Failed[proxyproto.Exhausted]
	}
	return gauges
}

func (p connectivityKernel) Flowtables() []string {
	if p.node.Isolated() {
		return nil // the host then only routes and masquerades, which flowtables handle correctly
	}
	names, _ := firewall.Flowtables() // CheckFirewalls reports the error if rules cannot be read
	return names
}

func (p connectivityKernel) ReturnRoute(vip, client netip.Addr) connectivity.ReturnRoute {
	link, gateway, err := p.Host.WayBack(vip, client)
	switch {
	case errors.Is(err, syscall.EINVAL):
		return connectivity.ReturnRoute{Problem: "a blackhole route"}
	case err != nil:
		return connectivity.ReturnRoute{Problem: err.Error()}
	}
	return connectivity.ReturnRoute{Link: link, Gateway: gateway}
}

func (p connectivityKernel) Interfaces() (interfaces []model.Interface, err error) {
	found, err := p.Host.Interfaces()
	for _, item := range found {
		if item.Up && item.Name != isolated.HostLink {
			interfaces = append(interfaces, model.Interface{Name: item.Name, Prefixes: item.Prefixes, MAC: item.MAC.String()})
		}
	}
	return interfaces, err
}

func (p connectivityKernel) ProbeAddresses(ctx context.Context, bindings []model.Binding) (map[netip.Addr]model.AddressClaim, error) {
	return p.announcer.Probe(ctx, bindings)
}

func (p connectivityKernel) Gateways() []model.Gateway {
	gateways, _ := p.Host.DefaultGateways() // after an error, the test probes no gateway
	return gateways
}

func (p connectivityKernel) LacksRoute(link string, router, vip netip.Addr) bool {
	own, _ := p.Host.AddressesOf(link) // after an error there is no source address, so no probe is sent
	i := slices.IndexFunc(own, func(a netip.Addr) bool { return a.Is4() == vip.Is4() && a.IsGlobalUnicast() && a != vip })
	if i < 0 {
		return false
	}
	lacks, _ := p.Host.LacksRoute(link, router, own[i], vip) // an error does not prove that the route is missing
	return lacks
}

func (p connectivityKernel) VirtualService(frontend model.Frontend) (model.VirtualService, error) {
	service, found, err := p.balancer().VirtualService(frontend)
	if err != nil {
		return service, err
	}
	if !found {
		return service, errors.New("the IPVS service for this port is missing")
	}
	return service, p.CheckOpen(frontend)
}

func (p connectivityKernel) Connections(frontend model.Frontend) map[netip.AddrPort]int {
	counts, _ := p.balancer().Connections(frontend) // VirtualService reports the error if IPVS cannot be read
	return counts
}

func (p connectivityKernel) ProbeRealServers(ctx context.Context, frontend netip.AddrPort, servers []model.RealServer) []model.RealServerProbe {
	return dsrprobe.Probe(ctx, p.Host, frontend, servers)
}

func (p connectivityKernel) Handshakes() []model.Handshake {
	handshakes, _ := ipvs.Handshakes() // after an error, the test relies on its own probes alone
	return handshakes
}

func (p connectivityKernel) Listeners() ([]model.Listener, error) { return netif.Listeners() }

func (p connectivityKernel) CheckOpen(frontend model.Frontend) error {
	open, err := p.table.IsOpen(frontend)
	if err != nil {
		return err
	}
	if !open {
		return errors.New("the port is not open in nftables")
	}
	if !p.node.Isolated() && lacksAddress(frontend.Addr) && !p.Host.HasUnboundRoute(frontend.Addr) {
		return errors.New("the VIP is not configured on any interface")
	}
	return nil
}

func (p connectivityKernel) HasEgress(pod netip.Addr) bool {
	pods, _ := p.table.EgressPods() // the test's step "tables" reports the error if nftables cannot be read
	return model.Has(pods, pod)
}

// lacksAddress reports whether addr is not configured on this host, by trying to bind a socket to it.
func lacksAddress(addr netip.Addr) bool {
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: addr.AsSlice()})
	if err == nil {
		_ = socket.Close() // ignore the error: no data was sent
	}
	return errors.Is(err, syscall.EADDRNOTAVAIL)
}

func (p connectivityKernel) CheckFirewalls(link string, vip *model.VIP, clients map[model.Frontend][]netip.Addr) map[model.Frontend]connectivity.Firewall {
	packet := firewall.Packet{In: link}
	if item, err := net.InterfaceByName(link); err == nil {
		packet.Index = item.Index
	}
	if p.node.Isolated() {
		packet.Out = isolated.HostLink
	}

	firewalls, err := firewall.Open(p.node.Table)
	if err == nil {
		defer firewalls.Close()
	}

	results := make(map[model.Frontend]connectivity.Firewall, len(clients))
	for packet.To = range clients {
		var found firewall.Verdict
		describePort(&packet, vip)
		if err == nil {
			found, err = firewalls.Evaluate(packet, clients[packet.To])
		}
		switch {
		case err != nil:
			results[packet.To] = connectivity.Firewall{Unread: err.Error()}
		case found.Chain.Table != "":
			results[packet.To] = connectivity.Firewall{
				Chain: found.Chain.String(), Remedy: firewallRemedy(found.Chain, packet),
				Dropped: found.Dropped, Selective: found.Selective,
			}
		}
	}
	return results
}

func (p connectivityKernel) CheckReplyFirewalls(link string, to model.Frontend, backends []netip.AddrPort, clients []netip.Addr) connectivity.Firewall {
	if p.node.Isolated() {
		return connectivity.Firewall{} // the host only forwards, and CheckFirewalls has checked its forward chains
	}

	firewalls, err := firewall.Open(p.node.Table)
	if err != nil {
		return connectivity.Firewall{} // CheckFirewalls reports the error
	}
	defer firewalls.Close()

	for _, backend := range backends {
		packet := firewall.Packet{To: to, In: p.Host.LinkTo(backend.Addr()), Out: link, AnswerOf: backend}
		if packet.In == "" {
			continue // the backend is this node itself, so its replies do not pass the forward hook
		}
		if found, err := firewalls.Evaluate(packet, clients); err == nil && len(found.Dropped) == len(clients) {
			remedy := found.Chain.AcceptAnswers(backend.Addr())
			if p.node.standalone() {
				remedy = found.Chain.AcceptAnswers(netip.Addr{})
			}
			return connectivity.Firewall{Chain: found.Chain.String(), Remedy: remedy, Dropped: found.Dropped}
		}
	}
	return connectivity.Firewall{}
}

// describePort completes a packet from the state of its VIP, which may be nil.
func describePort(packet *firewall.Packet, vip *model.VIP) {
	ports, isRange := vip.PortRange(packet.To)
	packet.LastPort = ports.Last
	packet.ProxyProtocol = vip.ProxyProtocolOf(packet.To)
	packet.Exposed = vip != nil && vip.Exposed
	packet.ToServer = packet.Exposed && !isRange && !slices.Contains(vip.OpenPorts(), packet.To)
}

// firewallRemedy tells the user which rule to add so that a firewall chain accepts the packet.
func firewallRemedy(chain firewall.DropChain, packet firewall.Packet) string {
	if packet.Out != "" {
		return fmt.Sprintf("allow packets from and to interface %s in that chain. To get the exact rules, run fairlead-speaker check "+
			"or fairlead-lb check", packet.Out)
	}
	remedy := chain.Accept(packet)
	if packet.ProxyProtocol != 0 {
		remedy += fmt.Sprintf(". The firewall sees the PROXY protocol relay's port %d/TCP instead of port "+
			"%d", packet.ProxyProtocol.RelayPort(), packet.To.Port)
	}
	return remedy
}
