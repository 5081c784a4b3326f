package netif

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// maxProbedNeighbours is the maximum number of hosts to which NeighbourAnswers sends ARP or NDP probes.
	maxProbedNeighbours = 8
	// The kernel retransmits an ARP or NDP probe only after a second, so NeighbourAnswers triggers the probes itself,
	// in several rounds. The first round waits a quarter of neighbourProbePause, and each further round twice as long.
	// Shorter waits would miss slow hosts, and longer ones would delay the result if nobody answers.
	neighbourProbeRounds = 5
	neighbourProbePause  = 20 * time.Millisecond
)

// NeighbourAnswers reports whether another host on an interface answers an ARP or NDP probe now. It makes the kernel
// probe the default gateways, some of the given peers, and the most recently confirmed neighbours. IP firewalls do not
// block these probes, because they do not see ARP and must allow NDP. On a bridge only gateways and peers count,
// because the other neighbours may be VMs or containers on this node.
func (k *Kernel) NeighbourAnswers(ctx context.Context, name string, peers ...netip.Addr) (bool, error) {
	link, err := k.linkByName(name)
	if err != nil {
		return false, fmt.Errorf("find interface %s: %w", name, err)
	}
	hosts, err := k.neighboursToProbe(link, peers)
	if err != nil || len(hosts) == 0 {
		return false, err
	}

	for round := range neighbourProbeRounds {
		// Start with one host, and probe more in later rounds. Usually the first host answers, and switches rate-limit
		// the ARP packets of a port.
		asked := hosts[:min(len(hosts), 1<<max(round-1, 0))]
		for _, n := range asked {
			if err := k.handle.NeighSet(&n); err != nil {
				return false, fmt.Errorf("ask neighbour %s on %s: %w", n.IP, name, err)
			}
		}

		if !model.Sleep(ctx, neighbourProbePause<<round/4) {
			return false, ctx.Err()
		}
		all, err := k.neighbours(link)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(all, func(n netlink.Neigh) bool { return n.State == netlink.NUD_REACHABLE && containsNeighbour(n, asked) }) {
			return true, nil
		}
	}
	return false, nil
}

func containsNeighbour(n netlink.Neigh, others []netlink.Neigh) bool {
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
		// Do not overwrite a static entry, which an administrator or another program has set.
		case static && i >= 0:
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
	all, err := dumpWithRetry(func() ([]netlink.Neigh, error) {
		return k.handle.NeighList(link.Attrs().Index, netlink.FAMILY_ALL)
	})
	if err != nil {
		return nil, fmt.Errorf("list the neighbours on %s: %w", link.Attrs().Name, err)
	}
	return all, nil
}
