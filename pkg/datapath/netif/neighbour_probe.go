package netif

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
)

const (
	// maxProbedNeighbours is how many neighbours get a probe.
	maxProbedNeighbours = 8
	// The kernel repeats a probe only after a second, so NeighbourAnswers repeats it. Each round waits
	// a quarter of neighbourProbePause, half of it, all of it, and so on.
	neighbourProbeRounds = 5
	neighbourProbePause  = 20 * time.Millisecond
)

// NeighbourAnswers reports whether another host on an interface answers an ARP or NDP probe now. The kernel
// probes the default gateways, some peers, and the neighbours that it heard last. Firewalls for IP do not see ARP, and must
// admit NDP. Only gateways and peers count on a bridge, because its other neighbours may be guests of this node.
func (k *Kernel) NeighbourAnswers(ctx context.Context, name string, peers ...netip.Addr) (bool, error) {
	link, err := k.link(name)
	if err != nil {
		return false, fmt.Errorf("find interface %s: %w", name, err)
	}
	hosts, err := k.neighboursToProbe(link, peers)
	if err != nil || len(hosts) == 0 {
		return false, err
	}
	for round := range neighbourProbeRounds {
		// Usually the first host answers, and switches limit the ARP packets of a port.
		asked := hosts[:min(len(hosts), 1<<max(round-1, 0))]
		for _, n := range asked {
			if err := k.handle.NeighSet(&n); err != nil {
				return false, fmt.Errorf("ask neighbour %s on %s: %w", n.IP, name, err)
			}
		}
		select {
		case <-ctx.Done():
			return false, ctx.Err()
		case <-time.After(neighbourProbePause << round / 4):
		}
		all, err := k.neighbours(link)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(all, func(n netlink.Neigh) bool { return n.State == netlink.NUD_REACHABLE && isAmong(n, asked) }) {
			return true, nil
		}
	}
	return false, nil
}

func isAmong(n netlink.Neigh, others []netlink.Neigh) bool {
	return slices.ContainsFunc(others, func(other netlink.Neigh) bool { return other.IP.Equal(n.IP) })
}

// neighboursToProbe returns neighbour entries for the best hosts to probe, gateways first. Writing such an entry
// makes the kernel send an ARP or NDP probe.
func (k *Kernel) neighboursToProbe(link netlink.Link, peers []netip.Addr) ([]netlink.Neigh, error) {
	gateways, err := k.DefaultGateways()
	if err != nil {
		return nil, err
	}
	known, err := k.neighbours(link)
	if err != nil {
		return nil, err
	}
	var first, others []netlink.Neigh
	for _, gateway := range gateways {
		if gateway.Interface == link.Attrs().Name {
			first = append(first, netlink.Neigh{LinkIndex: link.Attrs().Index, IP: gateway.Addr.AsSlice(), Flags: netlink.NTF_USE})
		}
	}
	for _, peer := range peers[:min(len(peers), maxProbedNeighbours/2)] {
		first = append(first, netlink.Neigh{LinkIndex: link.Attrs().Index, IP: peer.AsSlice(), Flags: netlink.NTF_USE})
	}
	slices.SortFunc(known, func(a, b netlink.Neigh) int { return cmp.Compare(a.Confirmed, b.Confirmed) })
	const resolved = netlink.NUD_REACHABLE | netlink.NUD_STALE | netlink.NUD_DELAY | netlink.NUD_PROBE
	for _, n := range known {
		probe := netlink.Neigh{
			LinkIndex: n.LinkIndex, IP: n.IP, HardwareAddr: n.HardwareAddr, State: netlink.NUD_PROBE, Flags: n.Flags & netlink.NTF_ROUTER,
		}
		i := slices.IndexFunc(first, func(gateway netlink.Neigh) bool { return gateway.IP.Equal(n.IP) })
		static := isStatic(n)
		switch {
		case static && i >= 0: // the entry belongs to a person or another program
			first = slices.Delete(first, i, i+1)
		case static || n.State&resolved == 0:
		case i >= 0:
			first[i] = probe
		case link.Type() != "bridge" && link.Type() != "openvswitch":
			others = append(others, probe)
		}
	}
	first = append(first, others...)
	return first[:min(len(first), maxProbedNeighbours)], nil
}

func (k *Kernel) neighbours(link netlink.Link) ([]netlink.Neigh, error) {
	all, err := dump(func() ([]netlink.Neigh, error) {
		return k.handle.NeighList(link.Attrs().Index, netlink.FAMILY_ALL)
	})
	if err != nil {
		return nil, fmt.Errorf("list the neighbours on %s: %w", link.Attrs().Name, err)
	}
	return all, nil
}
