package tickle

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// This file lists the kernel's connections, and classifies connections and ports.

const (
	// conntrackReadTimeout limits the time for reading the conntrack table, which may have millions of entries. If it is too
	// short, some clients get no tickle. If it is too long, the VIP may be gone before any is sent.
	conntrackReadTimeout = time.Second
	// ipvsReadTimeout limits the time for reading the IPVS connection table. A large table is slow to read, because most
	// kernels restart the walk for each page. A shorter limit misses more clients, and a longer one delays the removal
	// of backends.
	ipvsReadTimeout = 400 * time.Millisecond
)

// eachNATedConnection calls visit for each conntrack entry to the given VIPs whose replies depend on this node's NAT state.
func (t *Tickler) eachNATedConnection(ctx context.Context, vips model.VIPs, visit func(*model.VIP, model.Connection)) {
	vips = model.Sorted(vips, (*model.VIP).Compare)
	all, err := t.Kernel.Tracked(time.Now().Add(conntrackReadTimeout), func(c model.Connection) {
		if vip := vips.Find(c.To.Addr()); dependsOnLocalNAT(vip, c) {
			visit(vip, c)
		}
	})

	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot list the idle TCP clients that must be prompted to reconnect (with a tickle ACK), "+
			"so some of their connections may hang")
	} else if !all {
		klog.FromContext(ctx).Info("Could not read the whole conntrack table in time, so some idle TCP clients are not prompted to reconnect "+
			"and may hang", "within", conntrackReadTimeout)
	}
}

// eachIPVSConnection calls visit for each connection in the IPVS table, and reports whether it could read the whole table in
// time. Reading a large table takes too long, at least up to Linux 6.12. In that case eachIPVSConnection also reads the
// masqueraded connections from conntrack, so it may visit a connection twice.
//
// With DSR the holder sees only the client's half of a handshake, so it has to trust the state in IPVS.
func (t *Tickler) eachIPVSConnection(visit func(model.Connection)) (all bool, err error) {
	all, err = t.Kernel.Balanced(time.Now().Add(ipvsReadTimeout), visit)
	if all {
		return true, err
	}

	_, errTracked := t.Kernel.Tracked(time.Now().Add(conntrackReadTimeout), func(c model.Connection) {
		if !c.DNAT && c.Backend != c.To {
			visit(c)
		}
	})
	return false, cmp.Or(err, errTracked)
}

// localClientMatcher returns a function that reports whether a connection comes from a process or pod on this node. The
// function reads the node's routes when it first needs them.
func (t *Tickler) localClientMatcher(ctx context.Context) func(model.Connection) bool {
	networks := sync.OnceValue(func() []netip.Prefix {
		networks, err := t.Kernel.LocalClients()
		if err != nil {
			klog.FromContext(ctx).Error(err, "Cannot list the TCP connections from this node to VIPs, so some may hang after a VIP moves")
		}
		return networks
	})
	return func(c model.Connection) bool {
		addr := c.Client.Addr()
		return addr == c.To.Addr() || slices.ContainsFunc(networks(), func(p netip.Prefix) bool { return p.Contains(addr) })
	}
}

// dependsOnLocalNAT reports whether a connection depends on this node's NAT state, so that a move of the VIP affects it.
// vip may be nil.
func dependsOnLocalNAT(vip *model.VIP, c model.Connection) bool {
	switch {
	case !isFrontend(vip, c.Frontend()):
		return false
	case c.Client.Addr() == vip.Addr, c.Passed:
		return true
	case c.Backend == c.To: // DSR does not use NAT
		return false
	case isTransparent(vip, c):
		return false
	}

	// A conntrack entry that has not seen a reply normally is not a real connection. The exception is an entry that is
	// SNATed to the VIP: it is an idle connection that moved here from the VIP's previous node. If the backend did not
	// know the connection, it would have replied to the client's ACK with a reset.
	return c.Replied || hasSNATToVIP(c)
}

// hasSNATToVIP reports whether a connection is SNATed to the VIP. The backend's replies then go to whichever node holds
// the VIP, so the connection can survive a move.
func hasSNATToVIP(c model.Connection) bool { return c.SourceIP == c.To.Addr() }

// isFrontend reports whether port is one of the VIP's frontends, rather than another program's port on the same
// address. vip may be nil.
func isFrontend(vip *model.VIP, port model.Frontend) bool {
	if vip == nil {
		return false
	}
	_, balanced := vip.VirtualService(port)
	inRange := func(r model.PortRange) bool { return r.Contains(port) }
	return balanced || slices.Contains(vip.ServiceProxyFrontends, port) || slices.ContainsFunc(vip.PortRanges, inRange)
}

// hasTCPFrontend reports whether a VIP has a TCP frontend. The VIP may be nil.
func hasTCPFrontend(vip *model.VIP) bool {
	if vip == nil {
		return false
	}
	return slices.ContainsFunc(vip.VirtualServices, func(s model.VirtualService) bool { return carriesTCP(vip, s.Frontend) }) ||
		slices.ContainsFunc(vip.ServiceProxyFrontends, func(f model.Frontend) bool { return f.Proto == model.TCP })
}

// carriesTCP reports whether a virtual service has TCP connections. A virtual service that matches a firewall mark may
// serve several protocols.
func carriesTCP(vip *model.VIP, service model.Frontend) bool {
	follows := func(r model.PortRange) bool { return r.Proto == model.TCP && r.Leader == service.ByAddress() }
	return service.Proto == model.TCP || (service.Mark != 0 && slices.ContainsFunc(vip.PortRanges, follows))
}

// isTransparent reports whether a connection uses forwarding mode Transparent to a pod on this node. After a move it
// continues through a tunnel from the new node.
func isTransparent(vip *model.VIP, c model.Connection) bool {
	return !c.DNAT && c.SourceIP == c.Client.Addr() && isTransparentPort(vip, c.Frontend())
}

// isTransparentPort reports whether a port uses forwarding mode Transparent. vip may be nil.
func isTransparentPort(vip *model.VIP, port model.Frontend) bool {
	if vip == nil {
		return false
	}
	leader := vip.LeaderOf(port)
	return slices.ContainsFunc(vip.VirtualServices, func(s model.VirtualService) bool { return s.ByAddress() == leader && isTransparentService(vip, s) })
}

// hasTransparentTCP reports whether a VIP has a TCP frontend in forwarding mode Transparent. vip may be nil.
func hasTransparentTCP(vip *model.VIP) bool {
	return vip != nil && slices.ContainsFunc(vip.VirtualServices, func(s model.VirtualService) bool {
		return isTransparentService(vip, s) && carriesTCP(vip, s.Frontend)
	})
}

func isTransparentService(vip *model.VIP, s model.VirtualService) bool {
	return s.Mark.IsForTunnels() && !vip.IsLocalPort(s.Frontend)
}

// usesSNATToVIP reports whether TCP connections to the VIP's backends are SNATed to the VIP. vip may be nil.
func usesSNATToVIP(vip *model.VIP) bool {
	return vip != nil && slices.ContainsFunc(vip.SNATs, func(s model.SNAT) bool { return s.Proto == model.TCP && s.Source == model.FromVIP })
}
