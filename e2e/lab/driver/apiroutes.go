package driver

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// routing has the routes to the API servers, and the rules that the kernel has for them.
type routing struct {
	mu      sync.Mutex
	routes  apiRoutes
	applied string
}

// linkOf returns the state of node i. A node that does not exist yet has no fault.
func (d *Driver) linkOf(i int) link {
	n, err := d.node(topology.Node(i))
	if err != nil {
		return link{}
	}
	both := n.noCarrier || n.cuts[cluster.CutLAN]
	return link{
		off: n.off, noAPI: n.noAPI,
		mute: both || n.cuts[cluster.CutSending], deaf: both || n.cuts[cluster.CutReceiving],
	}
}

// changeRoutes changes the routes, and writes their rules if these differ.
func (d *Driver) changeRoutes(ctx context.Context, change func(*apiRoutes)) error {
	d.routing.mu.Lock()
	defer d.routing.mu.Unlock()
	r := &d.routing.routes
	change(r)
	if link := r.links[r.pinned]; link.off || link.cut() {
		r.pinned = 0
	}
	rules := r.rules()
	if rules == d.routing.applied {
		return nil
	}
	if err := d.do(ctx, topology.ControlPlane, strings.NewReader(rules), "nft", "-f", "-"); err != nil {
		return fmt.Errorf("route to the API servers: %w", err)
	}
	d.routing.applied = rules
	return nil
}

// updateRoutes makes the routes follow the nodes and the members.
func (d *Driver) updateRoutes(ctx context.Context) error {
	if !d.config.stacked() {
		return nil
	}
	links, ready := map[int]link{}, map[int]bool{}
	for _, i := range d.nodeNumbers() {
		links[i] = d.linkOf(i)
	}
	for _, m := range d.members {
		ready[m.index] = m.ready
	}
	err := d.changeRoutes(ctx, func(r *apiRoutes) {
		r.families, r.admin, r.members = d.config.Families, d.plane.Address(), len(d.members)
		r.links, r.ready = links, ready
	})
	for _, m := range d.members {
		// The administrator would wait for a server that has lost its quorum.
		if err == nil && m.ready && len(d.members) > 1 && links[m.index].cut() {
			err = d.resetClients(ctx, m, "dst "+ssAddress(d.config.Families.MemberGateway(m.index)))
		}
	}
	return err
}

// followEndpoints reads the endpoints of the Service kubernetes. A dead server stays until the others remove it.
func (d *Driver) followEndpoints(ctx context.Context) error {
	slice, err := d.kube.DiscoveryV1().EndpointSlices(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read the endpoints of the Service kubernetes: %w", err)
	}
	var endpoints []netip.Addr
	for _, endpoint := range slice.Endpoints {
		addr, err := netip.ParseAddr(endpoint.Addresses[0])
		if err != nil {
			return fmt.Errorf("read the endpoints of the Service kubernetes: %w", err)
		}
		endpoints = append(endpoints, addr)
	}
	return d.changeRoutes(context.WithoutCancel(ctx), func(r *apiRoutes) { r.endpoints = endpoints })
}

func (d *Driver) isEndpoint(m *member) bool {
	d.routing.mu.Lock()
	defer d.routing.mu.Unlock()
	return slices.Contains(d.routing.routes.endpoints, d.config.Families.MemberAddress(m.index))
}

// pinAPI leads all connections to the Service kubernetes to one member, as after a restart of the others.
func (d *Driver) pinAPI(ctx context.Context, pinned *member) error {
	if err := d.changeRoutes(ctx, func(r *apiRoutes) { r.pinned = pinned.index }); err != nil {
		return err
	}
	for _, m := range d.members {
		if m == pinned || !m.ready {
			continue
		}
		if err := d.resetClients(ctx, m, d.throughService(m)); err != nil {
			return err
		}
	}
	return nil
}

// unpinAPI ends pinAPI for a node.
func (d *Driver) unpinAPI(ctx context.Context, n *node) error {
	if d.memberOf(n) == nil {
		return nil
	}
	return d.changeRoutes(ctx, func(r *apiRoutes) {
		if r.pinned == n.index {
			r.pinned = 0
		}
	})
}

// throughService returns a filter of ss for all clients but the administrator and the API server itself.
func (d *Driver) throughService(m *member) string {
	f := d.config.Families
	return fmt.Sprintf("not dst %s and not dst %s", ssAddress(f.MemberGateway(m.index)), ssAddress(f.MemberAddress(m.index)))
}

// ssAddress returns an address as ss expects it.
func ssAddress(addr netip.Addr) string {
	if addr.Is4() {
		return addr.String()
	}
	return "[" + addr.String() + "]"
}

// connections runs ss for connections to a member's API server.
func (d *Driver) connections(ctx context.Context, m *member, flags, filter string) (string, error) {
	filter = fmt.Sprintf("sport = :%d and %s", d.plane.Address().Port(), filter)
	return d.output(ctx, m.host, "ss", flags, "state", "established", filter)
}

// resetClients ends connections to a member's API server with a reset.
func (d *Driver) resetClients(ctx context.Context, m *member, filter string) error {
	_, err := d.connections(ctx, m, "-HtnK", filter)
	return err
}

// clientsOf counts the connections to a member through the Service kubernetes, by host.
func (d *Driver) clientsOf(ctx context.Context, m *member) (map[string]int, error) {
	text, err := d.connections(ctx, m, "-Htn", d.throughService(m))
	if err != nil {
		return nil, err
	}
	names := map[netip.Addr]string{}
	for _, h := range d.hosts() {
		for _, addr := range h.Addresses {
			names[addr] = h.Name
		}
	}
	clients := map[string]int{}
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		client, err := netip.ParseAddrPort(fields[len(fields)-1])
		if err != nil {
			return nil, fmt.Errorf("read the line %q of ss: %w", line, err)
		}
		clients[names[client.Addr()]]++
	}
	return clients, nil
}
