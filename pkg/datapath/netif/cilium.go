package netif

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Cilium chooses one address of each device that is up: a private one before a public one, and a lower one before a higher one
// (pkg/datapath/tables/node_address.go in Cilium). It serves all NodePorts there before nftables sees a packet, and uses such an
// address for SNAT. So on a node with Cilium, no VIP may be the address that it chooses:
//
//   - The dummy devices stay down. Their addresses are local all the same.
//   - lo, which has the IPv6 VIPs, gets a decoy: an address that comes before every VIP.
//   - An IPv4 VIP that could come before the node's own address is hidden. It gets the scope "nowhere", which Cilium skips.
//     The kernel would list it first, where kubelet takes it for the node's address, so it is a secondary address of a link-local
//     anchor. A dummy device gets a copy, because eBPF host routing drops the packets of pods to local addresses that Cilium
//     does not know.

// CiliumDevice exists on every node on which Cilium has run since the boot.
const CiliumDevice = "cilium_host"

// ciliumAids are the addresses and the device with which a program keeps Cilium from its VIPs. The speaker and fairlead-lb
// each have their own. The nftables rules close the addresses, like those of tunnel devices.
type ciliumAids struct {
	anchor, decoy netip.Addr
	copyDevice    string
}

var (
	speakerAids    = ciliumAids{netip.MustParseAddr("169.254.74.84"), netip.MustParseAddr("100::7484"), lanDevice}
	standaloneAids = ciliumAids{netip.MustParseAddr("169.254.74.85"), netip.MustParseAddr("100::7485"), standaloneLAN}
)

// aidMargin is how much longer an anchor or a decoy lives than the VIPs with which it is written. It must outlast the VIPs
// that an earlier call gave a longer lifetime.
const aidMargin = 5 * time.Minute

func (k *Kernel) aids() ciliumAids {
	if k.RoutedName == StandaloneRouted {
		return standaloneAids
	}
	return speakerAids
}

// isAid reports whether an address is the anchor or the decoy of either program.
func isAid(addr netip.Addr) bool {
	return slices.Contains([]netip.Addr{speakerAids.anchor, speakerAids.decoy, standaloneAids.anchor, standaloneAids.decoy}, addr)
}

// isHidden reports whether an address belongs to an anchor.
func isHidden(a netlink.Addr) bool {
	peer, _ := prefixOf(a.Peer)
	return isAid(peer.Addr())
}

// ciliumView is what Bound last found out about Cilium and the node's addresses.
type ciliumView struct {
	isPresent bool
	// own has the node's primary IPv4 addresses, by interface index.
	own map[int][]netip.Prefix
	// hasHidden is true if any VIP is hidden, perhaps from before Cilium was removed.
	hasHidden bool
}

func newCiliumView(links []netlink.Link, addresses []netlink.Addr) *ciliumView {
	view := &ciliumView{own: map[int][]netip.Prefix{}, hasHidden: slices.ContainsFunc(addresses, isHidden)}
	view.isPresent = slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().Name == CiliumDevice })
	for _, a := range addresses {
		isPrimary := a.Flags&unix.IFA_F_SECONDARY == 0 && a.Scope == unix.RT_SCOPE_UNIVERSE
		if p, _ := prefixOf(a.IPNet); isPrimary && p.Addr().Is4() && !looksLikeVIP(a) {
			view.own[a.LinkIndex] = append(view.own[a.LinkIndex], p)
		}
	}
	return view
}

// mustHide reports whether Cilium could prefer an IPv4 VIP to the node's own addresses on an interface. It cannot if the
// VIP is above one of them, in the same subnet.
func (v *ciliumView) mustHide(vip netip.Addr, ifIndex int) bool {
	comesFirst := func(own netip.Prefix) bool { return own.Contains(vip) && !vip.Less(own.Addr()) }
	return v.isPresent && vip.Is4() && !slices.ContainsFunc(v.own[ifIndex], comesFirst)
}

// misplacedVIPs returns the IPv4 VIPs that must be added again, because they are hidden and should not be, or the reverse.
// That includes a hidden VIP that has taken the place of its anchor.
func (v *ciliumView) misplacedVIPs(addresses []netlink.Addr, names map[int]string) (misplaced []model.Binding) {
	lostAnchor := map[int]bool{}
	for _, a := range addresses {
		p, _ := prefixOf(a.IPNet)
		if !looksLikeVIP(a) || isFairleadDevice(names[a.LinkIndex]) {
			continue
		}
		if isHidden(a) && a.Flags&unix.IFA_F_SECONDARY == 0 {
			lostAnchor[a.LinkIndex] = true
		}
		lacksAnchor := isHidden(a) && lostAnchor[a.LinkIndex]
		if isHidden(a) != v.mustHide(p.Addr(), a.LinkIndex) || lacksAnchor {
			misplaced = append(misplaced, model.Binding{Addr: p.Addr(), Interface: names[a.LinkIndex]})
		}
	}
	return misplaced
}

// addCopies adds the copies of the hidden VIPs, or sets their lifetime. It ignores errors, because a VIP without a copy
// still serves all clients except the node's own pods.
func (k *Kernel) addCopies(vips []indexedBinding, lifetime time.Duration) {
	hidden := slices.DeleteFunc(slices.Clone(vips), func(a indexedBinding) bool { return !a.anchor.IsValid() })
	if len(hidden) == 0 {
		return
	}
	if link, _ := k.findOrCreateDummy(k.aids().copyDevice, true); link != nil {
		_ = k.writeAddresses(copiesOn(link, hidden), replaceAddressOp(lifetime))
	}
}

func copiesOn(link netlink.Link, vips []indexedBinding) []indexedBinding {
	return model.Map(vips, func(a indexedBinding) indexedBinding {
		return indexedBinding{Addr: a.Addr, Interface: link.Attrs().Name, ifIndex: link.Attrs().Index}
	})
}

// addAids adds the anchors and the decoy that VIPs need, or sets their lifetime. It returns an error for each VIP whose aid
// is missing, because Cilium would open that VIP.
func (k *Kernel) addAids(vips []indexedBinding, lifetime time.Duration) map[netip.Addr]error {
	failed := map[netip.Addr]error{}
	if !k.cilium.Load().isPresent {
		return failed
	}

	results := map[indexedBinding]error{}
	for _, vip := range vips {
		aid := indexedBinding{Addr: vip.anchor, Interface: vip.Interface, ifIndex: vip.ifIndex, anchor: vip.anchor}
		if vip.Addr.Is6() {
			aid = indexedBinding{Addr: k.aids().decoy, Interface: "lo", ifIndex: loopback}
		}
		if _, done := results[aid]; !done && aid.Addr.IsValid() {
			results[aid] = k.writeAddresses([]indexedBinding{aid}, replaceAddressOp(lifetime+aidMargin))[aid.Addr]
		}
		if err := results[aid]; err != nil {
			failed[vip.Addr] = err
		}
	}
	return failed
}

// removeIPv4 removes IPv4 VIPs from their interfaces, whether they are hidden or not.
func (k *Kernel) removeIPv4(vips []indexedBinding) map[netip.Addr]error {
	withAnchor := func(anchor netip.Addr) []indexedBinding {
		return model.Map(vips, func(a indexedBinding) indexedBinding {
			a.anchor = anchor
			return a
		})
	}
	failed := k.writeAddresses(withAnchor(netip.Addr{}), removeOp)
	if view := k.cilium.Load(); view.isPresent || view.hasHidden {
		maps.Copy(failed, k.writeAddresses(withAnchor(k.aids().anchor), removeOp))
	}
	return failed
}

// removeCopies removes the copies of IPv4 VIPs, if there are any.
func (k *Kernel) removeCopies(vips []indexedBinding) map[netip.Addr]error {
	if len(vips) == 0 {
		return nil
	}
	if view := k.cilium.Load(); !view.isPresent && !view.hasHidden {
		return nil
	}
	// After an error the copies expire.
	link, _ := k.findOrCreateDummy(k.aids().copyDevice, false)
	if link == nil {
		return nil
	}
	return k.writeAddresses(copiesOn(link, vips), removeOp)
}

// RemoveCiliumAids removes the anchors, the decoy and the device with the copies of hidden VIPs. It returns their number.
func (k *Kernel) RemoveCiliumAids() (removed int, err error) {
	addresses, err := k.addresses()
	if err != nil {
		return 0, err
	}
	removed, err = k.deleteLink(k.aids().copyDevice)
	for _, a := range addresses {
		if p, _ := prefixOf(a.IPNet); p.Addr() == k.aids().anchor || p.Addr() == k.aids().decoy {
			removed++
			err = errors.Join(err, k.handle.AddrDel(&netlink.Device{Index: a.LinkIndex}, &a))
		}
	}
	return removed, err
}
