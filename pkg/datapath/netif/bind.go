package netif

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/fairlead/fairlead/pkg/model"
)

// Bind adds VIPs to their interfaces for a lifetime, or sets the lifetime of existing VIPs. Bind
// returns the failures. The lifetime is rounded up to whole seconds, at least 1 s, because the
// kernel counts in seconds. Hundreds of VIPs need only a few writes.
//
// The addresses are deprecated (preferred_lft 0), so that the kernel never chooses an IPv6 VIP as source
// address. For IPv4 see address_order.go. The addresses skip duplicate address detection, because the detection
// would delay the first answer by a second. The addresses add no route for their prefix.
//
// IPv6 VIPs are added to the loopback interface, with a proxy NDP entry on the requested interface. proxy_ndp.go
// explains why. On a node with Cilium, some VIPs need more addresses: see cilium.go. SetForms can choose
// other forms than an address on the interface.
//
// If the interface already has the address as one of the node's own (see Own), Bind leaves the address unchanged and
// returns an OwnAddressError for the VIP.
//
// Bind also removes the neighbour entries of the VIPs. After the VIP has left this node, the
// kernel would otherwise send packets to the previous holder for a second.
func (k *Kernel) Bind(bindings []model.Binding, lifetime time.Duration) map[netip.Addr]error {
	located, missing := k.resolveInterfaces(bindings)
	addressed, unboundVIPs := splitUnbound(located)
	failed := k.startProxyNDP(onlyIPv6(addressed))
	maps.Copy(failed, k.addAids(withoutFailed(addressed, failed), lifetime))

	adding := withoutFailed(addressed, failed)
	// The copies come first, so that the node's own connections to a hidden VIP do not get the anchor as source address.
	k.addCopies(adding, lifetime)
	maps.Copy(failed, k.writeAddresses(onAddressDevices(adding), addAddressOp(lifetime)))
	k.refreshExistingVIPs(adding, lifetime, failed)
	maps.Copy(failed, k.announceUnbound(unboundVIPs, lifetime, nil))

	maps.Copy(failed, k.writeAddresses(withoutFailed(located, failed), deleteNeighbourOp))
	for _, b := range bindings {
		if err := missing[b.Interface]; err != nil {
			failed[b.Addr] = fmt.Errorf("bind %s on %s: %w", b.Addr, b.Interface, err)
		}
	}
	return failed
}

func withoutFailed(vips []indexedBinding, failed map[netip.Addr]error) []indexedBinding {
	return slices.DeleteFunc(slices.Clone(vips), func(a indexedBinding) bool {
		return failed[a.Addr] != nil
	})
}

// Refresh behaves like Bind, but joins all errors and reports each missing interface only once. It also moves IPv4 VIPs
// to the end of the interface's address list if the last call of Bound found them before the node's own addresses (see
// address_order.go), and removes the forms that SetForms has replaced.
func (k *Kernel) Refresh(bindings []model.Binding, lifetime time.Duration) error {
	located, missing := k.resolveInterfaces(bindings)
	addressed, unboundVIPs := splitUnbound(located)
	k.addCopies(addressed, lifetime)
	k.removeMisorderedVIPs(addressed)

	failed := k.addAids(addressed, lifetime)
	maps.Copy(failed, k.writeAddresses(onAddressDevices(addressed), replaceAddressOp(lifetime)))
	maps.Copy(failed, k.addProxies(onlyIPv6(addressed), *k.proxyEntries.Load()))
	maps.Copy(failed, k.announceUnbound(unboundVIPs, lifetime, *k.proxyEntries.Load()))
	maps.Copy(failed, k.removeOldForms(withoutFailed(located, failed)))

	failures := slices.Collect(maps.Values(failed))
	for name, err := range missing {
		failures = append(failures, fmt.Errorf("refresh the addresses on %s: %w", name, err))
	}
	return errors.Join(failures...)
}

// resolveInterfaces looks up each interface once. The results are the bindings with their interface index,
// and the errors by interface name.
func (k *Kernel) resolveInterfaces(bindings []model.Binding) (located []indexedBinding, missing map[string]error) {
	located = make([]indexedBinding, 0, len(bindings))
	indices := map[string]int{}
	missing = map[string]error{}
	cilium := k.cilium.Load()

	for _, b := range bindings {
		if missing[b.Interface] != nil {
			continue
		}
		if indices[b.Interface] == 0 {
			link, err := k.linkByName(b.Interface)
			if err != nil {
				missing[b.Interface] = explainMissingLink(err)
				continue
			}
			indices[b.Interface] = link.Attrs().Index
		}

		vip := indexedBinding{Binding: b, ifIndex: indices[b.Interface]}
		vip.form = k.wantedFormOf(vip)
		if cilium.mustHide(b.Addr, vip.ifIndex) {
			vip.anchor = k.aids().anchor
		}
		located = append(located, vip)
	}
	return located, missing
}

// Unbind removes VIPs from their interfaces and returns the failures. It succeeds if the address or
// the interface does not exist. Hundreds of VIPs need only a few writes.
func (k *Kernel) Unbind(bindings []model.Binding) map[netip.Addr]error {
	complete, err := k.expandPartialBindings(bindings)
	if err != nil {
		failed := map[netip.Addr]error{}
		for _, b := range bindings {
			failed[b.Addr] = err
		}
		return failed
	}

	located, missing := k.resolveInterfaces(complete)
	failed := k.writeAddresses(onlyIPv6(located), removeProxyOp)
	maps.Copy(failed, k.removeForms(located, func(vip indexedBinding) form { return standard | vip.form | k.foundFormsOf(vip.Addr) }))
	maps.Copy(failed, k.removeCopies(onlyIPv4(located)))
	for _, b := range bindings {
		if err := missing[b.Interface]; err != nil &&
			!errors.As(err, &netlink.LinkNotFoundError{}) {
			failed[b.Addr] = removeOp.wrapError(b, err)
		}
	}
	return failed
}

// netlinkAddr returns the VIP as a /32 or /128.
func netlinkAddr(b model.Binding) *netlink.Addr {
	bits := b.Addr.BitLen()
	return &netlink.Addr{IPNet: &net.IPNet{IP: b.Addr.AsSlice(), Mask: net.CIDRMask(bits, bits)}}
}

func explainMissingLink(err error) error {
	if errors.As(err, &netlink.LinkNotFoundError{}) {
		return fmt.Errorf("the node has no such interface: %w", err)
	}
	return err
}
