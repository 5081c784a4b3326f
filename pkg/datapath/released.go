package datapath

import (
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// After a node released a VIP, IPVS there remembers the VIP's connections for minutes: two after
// the end of a TCP connection, five after a datagram. IPVS matches packets to connections by
// addresses and ports alone. The next holder of the VIP connects to backends from its own address.
// The next holder or one of its pods may have used the same port before, as a client of the old
// node. If the backend runs on the old node, the old node would take the backend's answer for a
// packet of the remembered connection, and the answer would get lost. Three measures prevent the
// loss:
//   - Soon after the release, the VIP's servers lose the backends that see a node's address, for a
//     moment. The kernel then ends the connections of these backends
//     (net.ipv4.vs.expire_nodest_conn: Documentation/networking/ipvs-sysctl.rst). The connections
//     would break anyway, because the next holder has another address. Backends that see the VIP's
//     own address stay, and their connections go on.
//   - Until then, and while the old node has no speaker, the next holder avoids the ports of its
//     earlier connections to the old node: see package nftables.
//   - The next holder makes conntrack forget its own connections to the last holder: see FlushLocalConnections.

const (
	// forgetAfter is how long a node waits for late answers after the release of a VIP.
	forgetAfter = 500 * time.Millisecond
	// forgetFor is how long a VIP's servers have no backends. The kernel ends the connections one
	// timer tick later, in a work queue.
	forgetFor = time.Second
	// forgottenAtOnce is how many recorded VIPs one Apply checks for connections after a start.
	// The next group follows forgetAfter later. There may be ten thousand VIPs, and a takeover
	// cannot wait for so many answers.
	forgottenAtOnce = 256
)

// releases records the held VIPs and the recently released VIPs.
type releases struct {
	holding        map[netip.Addr]bool      // nil: unknown
	released       map[netip.Addr]departure // until their connections are forgotten
	recordReleased bool                     // the VIPs of earlier speakers were added to released
}

// departure is the progress of forgetting the connections of a VIP.
type departure struct {
	due   time.Time // when to remove the backends
	until time.Time // when to restore the backends; zero: they are not removed yet
}

// updateReleases records which VIPs the node got and released. If the kernel must forget connections
// now, updateReleases removes the backends from the wanted state.
func (s *step) updateReleases(have []model.Binding) {
	now := time.Now()
	if s.holding == nil {
		s.holding, s.released = map[netip.Addr]bool{}, map[netip.Addr]departure{}
		for _, binding := range have {
			s.holding[binding.Addr] = true
		}
	}
	if !s.bindingsUnchanged || !slices.Equal(s.want.Routed, s.applied.Routed) {
		s.trackHolding(now)
	}
	s.forgetConnections(now)
}

// trackHolding compares the held VIPs with the wanted VIPs.
func (s *step) trackHolding(now time.Time) {
	wanted := make(map[netip.Addr]bool, len(s.want.Bindings))
	for _, binding := range s.want.Bindings {
		wanted[binding.Addr], s.holding[binding.Addr] = true, true
		delete(s.released, binding.Addr)
	}
	for _, vip := range s.want.Routed {
		wanted[vip], s.holding[vip] = true, true
		delete(s.released, vip)
	}
	if !s.settled {
		return
	}
	for addr := range s.holding {
		if !wanted[addr] {
			delete(s.holding, addr)
			s.released[addr] = departure{due: now.Add(forgetAfter)}
		}
	}
	if !s.recordReleased {
		s.recordReleased = true
		s.releaseRecorded(now)
	}
}

// releaseRecorded adds the recorded VIPs that the node may have lost while no speaker ran. The
// kernel knows whether the VIPs have connections.
func (s *step) releaseRecorded(now time.Time) {
	for i, addr := range s.record.Addrs() {
		if _, leaves := s.released[addr]; !leaves && !s.holding[addr] {
			s.released[addr] = departure{
				due: now.Add(time.Duration(1+i/forgottenAtOnce) * forgetAfter),
			}
		}
	}
}

// forgetConnections removes the backends of released VIPs from the wanted state while the kernel
// forgets the connections.
func (s *step) forgetConnections(now time.Time) {
	var forgetting model.VIPs
	for addr, departure := range s.released {
		switch vip := s.want.VIPs.Find(addr); {
		case now.Before(departure.due):
		case vip != nil && now.Before(departure.until):
			forgetting = append(forgetting, withoutForgettable(vip))
		case vip != nil && departure.until.IsZero() && s.hasForgettable(vip):
			forgetting = append(forgetting, withoutForgettable(vip))
			s.emptied = append(s.emptied, addr)
		default:
			delete(s.released, addr)
		}
	}
	s.want.VIPs = s.want.VIPs.With(forgetting...)
}

// scheduleForgetting sets when the VIPs that lost backends in this Apply get them back. It also
// asks for the next Apply.
func (s *step) scheduleForgetting() {
	now := time.Now()
	for _, addr := range s.emptied {
		s.released[addr] = departure{due: now, until: now.Add(forgetFor)}
	}
	var next time.Time
	for _, departure := range s.released {
		change := departure.due
		if !departure.until.IsZero() {
			change = departure.until
		}
		if next.IsZero() || change.Before(next) {
			next = change
		}
	}
	if !next.IsZero() {
		s.reapplyAt(next)
	}
}

// isForgettable reports whether a backend sees a node's address. The other backends see the address
// of the VIP or of the client. Connections through tunnels to pods count, too: they continue through
// the next holder, and this node may get their port again.
func isForgettable(vip *model.VIP, f model.Frontend, b model.Backend) bool {
	if f.Mark != 0 {
		return b.Forwarding == model.Tunnel
	}
	_, seesVIP := slices.BinarySearchFunc(vip.SNATs,
		model.SNAT{VIP: f.Addr, Proto: f.Proto, Backend: b.Addr, Source: model.FromVIP},
		model.SNAT.Compare)
	return b.Forwarding == model.Masquerade && !seesVIP
}

// hasForgettable reports whether the kernel has, or may have, connections of a VIP to forget. Counting
// connections costs a fraction of forgetting them.
func (s *step) hasForgettable(vip *model.VIP) bool {
	return slices.ContainsFunc(vip.VirtualServices, func(server model.VirtualService) bool {
		counts, err := s.kernel.IPVS.Connections(server.Frontend)
		if err != nil {
			s.errs = append(s.errs, err)
		}
		return err != nil || slices.ContainsFunc(server.Backends, func(b model.Backend) bool {
			return counts[b.Addr] > 0 && isForgettable(vip, server.Frontend, b)
		})
	})
}

// withoutForgettable returns a VIP without the backends whose connections the kernel should forget.
func withoutForgettable(vip *model.VIP) *model.VIP {
	servers := slices.Clone(vip.VirtualServices)
	for i, server := range servers {
		servers[i].Backends = slices.DeleteFunc(slices.Clone(server.Backends),
			func(b model.Backend) bool { return isForgettable(vip, server.Frontend, b) })
	}
	return vip.WithVirtualServices(servers)
}

// FlushLocalConnections redirects existing connections of the node and its pods to newly bound VIPs. Until now
// the packets went to the last holder. It also redirects the flows of frontends that went to the service
// proxy or back, and forgets unanswered connections to dead backends. FlushLocalConnections reads the whole conntrack
// table, so a call may take long. FlushLocalConnections may run at the same time as Apply.
func (d *Datapath) FlushLocalConnections() error {
	d.mu.Lock()
	newlyBound, switched, died := d.newlyBound, d.switched, d.died
	d.newlyBound, d.switched, d.died = nil, nil, nil
	d.mu.Unlock()
	var err error
	if len(newlyBound) > 0 {
		err = d.kernel.Table.FlushLocalConnections(newlyBound)
	}
	if len(switched) > 0 {
		err = errors.Join(err, d.kernel.Table.FlushUDPFlows(switched))
	}
	if len(died) > 0 {
		err = errors.Join(err, d.kernel.Table.ForgetUnanswered(died))
	}
	return err
}
