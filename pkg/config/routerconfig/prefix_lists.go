package routerconfig

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// routeSet stands for all routes with one prefix length within a subnet.
type routeSet struct {
	network netip.Prefix
	length  int
}

// acceptedRoutes returns the routes that the nodes of a BGPPeer may announce.
func acceptedRoutes(peer *v1alpha1.BGPPeer, pools []v1alpha1.VIPPool) (out []routeSet) {
	for _, p := range pools {
		usesPeer := len(p.Spec.BGPPeers) == 0 || slices.Contains(p.Spec.BGPPeers, peer.Name)
		if !slices.Contains(p.Spec.Announce, v1alpha1.AnnounceBGP) || !usesPeer {
			continue
		}
		for _, prefix := range networksOf(&p) {
			// Accept host routes as well as the aggregate, because a VIP may still be announced on its own.
			for _, length := range []int{prefix.Addr().BitLen(), p.Spec.Aggregate.Around(prefix.Addr()).Bits()} {
				if length >= prefix.Bits() {
					out = append(out, routeSet{prefix, length})
				}
			}
		}
	}
	return slices.Compact(out)
}

// prefixLists returns the name and text of the FRR prefix lists that accept the routes of a BGPPeer's nodes. The name
// includes a hash of the content, so the router switches from the old lists to the new ones in one step, and no old
// entry stays in effect.
func prefixLists(peer *v1alpha1.BGPPeer, pools []v1alpha1.VIPPool) (name, text string) {
	entries := map[string][]string{}
	for _, routes := range acceptedRoutes(peer, pools) {
		command := "ipv6"
		if routes.network.Addr().Is4() {
			command = "ip"
		}
		entries[command] = append(entries[command], "permit "+prefixListEntry(routes.network, routes.length))
	}

	var b strings.Builder
	for _, command := range []string{"ip", "ipv6"} {
		list := slices.Compact(slices.Sorted(slices.Values(entries[command])))
		if len(list) == 0 {
			list = []string{"deny any"}
		}
		for i, entry := range list {
			fmt.Fprintf(&b, "%s prefix-list NAME seq %d %s\n", command, 5*(i+1), entry)
		}
	}

	sum := sha256.Sum256([]byte(b.String()))
	name = fmt.Sprintf("%s-%x", peerGroupOf(peer), sum[:4])
	return name, strings.ReplaceAll(b.String(), "NAME", name)
}

// prefixListEntry returns the FRR syntax that matches all routes with one prefix length within a subnet.
func prefixListEntry(network netip.Prefix, length int) string {
	switch length {
	case network.Bits():
		return network.String()
	case network.Addr().BitLen():
		return fmt.Sprintf("%s ge %d", network, length)
	}
	return fmt.Sprintf("%s ge %d le %[2]d", network, length)
}

// networksOf returns the smallest list of subnets that covers exactly a pool's addresses. It skips invalid entries.
func networksOf(p *v1alpha1.VIPPool) (out []netip.Prefix) {
	var all []iprange.Range
	for _, entry := range p.Spec.Addresses {
		if r, err := iprange.ParseRange(string(entry)); err == nil {
			all = append(all, r)
		}
	}
	for _, r := range iprange.NewSet(all...).Ranges() {
		out = append(out, prefixesOf(r)...)
	}
	return out
}

// prefixesOf returns the smallest list of subnets that covers exactly an address range.
func prefixesOf(r iprange.Range) (out []netip.Prefix) {
	for first := r.First; first.IsValid() && !r.Last.Less(first); {
		bits := first.BitLen()
		end := first
		for bits > 0 {
			wider, err := iprange.ParseRange(netip.PrefixFrom(first, bits-1).Masked().String())
			if err != nil || wider.First != first || r.Last.Less(wider.Last) {
				break
			}
			bits--
			end = wider.Last
		}
		out = append(out, netip.PrefixFrom(first, bits))
		first = end.Next()
	}
	return out
}
