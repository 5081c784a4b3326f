package isolated

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Bound returns all bound VIPs, sorted by address, including those of other programs, which the caller must filter out.
// A VIP is returned with an empty Interface if one of its routes or its proxy neighbour entry is missing, if it is on
// several interfaces, or if it is an IPv6 VIP whose lifetime has expired. Passing such a binding to Unbind removes the
// VIP completely.
func (k *Kernel) Bound() ([]model.Binding, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.listBound()
}

func (k *Kernel) listBound() ([]model.Binding, error) {
	if err := k.repairVethPair(); err != nil {
		return nil, err
	}

	routed, err := k.hostRoutes()
	if err != nil {
		return nil, err
	}
	local, err := k.localRoutes()
	if err != nil {
		return nil, err
	}
	proxies, err := k.proxyBindings()
	if err != nil {
		return nil, err
	}
	bound := combineBindings(routed, local, proxies)

	// Find out whether the IPv6 VIPs have expired. The previous speaker may have extended their lifetime more recently
	// than this process, and that lifetime cannot be read from the kernel. So check whether the host still has the IPv4
	// address in the variable Fence, which is always given the same lifetime.
	if k.keepalive.expired() && slices.ContainsFunc(bound, isIPv6) {
		fenced, err := k.hasFenceAddress()
		if err != nil {
			return nil, err
		}
		for i, b := range bound {
			if b.Addr.Is6() && !fenced {
				bound[i].Interface = ""
			}
		}
	}
	return bound, nil
}

// combineBindings combines the three parts of a VIP: the host's route, the local route in the
// namespace, and the proxy neighbour entry.
func combineBindings(routed, local map[netip.Addr]bool, proxies []model.Binding) []model.Binding {
	var bound []model.Binding
	answered := map[netip.Addr]int{}
	for _, proxy := range proxies {
		answered[proxy.Addr]++
	}

	for _, proxy := range proxies {
		if !routed[proxy.Addr] || !local[proxy.Addr] || answered[proxy.Addr] > 1 {
			proxy.Interface = ""
		}
		bound = append(bound, proxy)
	}

	for _, part := range []map[netip.Addr]bool{routed, local} {
		for addr := range part {
			if answered[addr] == 0 {
				answered[addr]++
				bound = append(bound, model.Binding{Addr: addr})
			}
		}
	}

	slices.SortFunc(bound, model.Binding.Compare)
	return slices.Compact(bound)
}

// Bind binds VIPs on interfaces of the host, makes them local in the namespace, and returns the failures. All VIPs
// share one lifetime, in whole seconds. Bind sets it only if it has expired, and otherwise keeps the lifetime of the
// last Refresh.
func (k *Kernel) Bind(bindings []model.Binding, lifetime time.Duration) map[netip.Addr]error {
	k.mu.Lock()
	defer k.mu.Unlock()
	failed := map[netip.Addr]error{}
	unfenced := k.renewExpiredLifetimes(bindings, lifetime)
	for _, b := range bindings {
		err := unfenced
		if err == nil {
			err = k.bind(b)
		}
		if err != nil {
			failed[b.Addr] = err
		}
	}
	return failed
}

// renewExpiredLifetimes renews the lifetime that all IPv4 VIPs share and the one that all IPv6 VIPs share, each only if it has
// expired. For IPv4 this is the lifetime of a host address, Fence. That address is needed even without IPv4 VIPs,
// because the next speaker also infers from it whether the IPv6 VIPs have expired.
func (k *Kernel) renewExpiredLifetimes(bindings []model.Binding, lifetime time.Duration) error {
	if err := k.repairVethPair(); err != nil {
		return err
	}
	fenced, err := k.hasFenceAddress()
	if err == nil && !fenced {
		err = k.renewFenceAddress(lifetime)
	}
	if err == nil && k.keepalive.expired() && slices.ContainsFunc(bindings, isIPv6) {
		err = k.keepalive.send(lifetime)
	}
	return err
}

func isIPv6(b model.Binding) bool { return b.Addr.Is6() }

func (k *Kernel) bind(b model.Binding) error {
	fail := func(err error) error {
		err = fmt.Errorf("bind %s on %s: %w", b.Addr, b.Interface, err)
		if errors.Is(err, unix.EPERM) {
			return fmt.Errorf("%w: CAP_NET_ADMIN is missing (add NET_ADMIN to the container's "+
				"capabilities)", err)
		}
		return err
	}

	lan, err := findLink(k.hostHandle, b.Interface)
	if err == nil && lan == nil {
		err = errors.New("the node has no such interface")
	}
	if err == nil {
		err = k.prepareInterface(b.Interface)
	}
	if err == nil {
		err = k.namespaceHandle.RouteReplace(k.namespaceRoute(b.Addr))
	}
	if err == nil {
		err = k.hostHandle.RouteReplace(k.hostRoute(b.Addr))
	}
	if err == nil {
		err = k.hostHandle.NeighSet(proxyEntry(b.Addr, lan.Attrs().Index))
	}
	if err == nil {
		err = k.deleteNeighbour(b.Addr, lan.Attrs().Index)
	}
	if err != nil {
		return fail(err)
	}
	return nil
}

// deleteNeighbour deletes the neighbour entry that points to a VIP's previous holder, as Bind in package netif does.
// The entry would stay outdated, because the kernel does not learn new neighbours for IPv6 addresses that it answers by
// proxy.
func (k *Kernel) deleteNeighbour(addr netip.Addr, link int) error {
	neighbour := proxyEntry(addr, link)
	neighbour.Flags = 0
	if err := k.hostHandle.NeighDel(neighbour); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("delete the old neighbour entry: %w", err)
	}
	return nil
}

// Refresh extends the lifetime that all VIPs share. bindings must list all VIPs. If the lifetime has expired or the
// veth pair was rebuilt, Refresh binds the VIPs again. VIPs of an earlier speaker that are not in the list are removed,
// because the shared lifetime would keep them alive too.
func (k *Kernel) Refresh(bindings []model.Binding, lifetime time.Duration) error {
	if len(bindings) == 0 {
		return nil
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.repairVethPair(); err != nil {
		return err
	}
	fenced, err := k.hasFenceAddress()
	if err != nil {
		return err
	}

	hasIPv4 := slices.ContainsFunc(bindings, func(b model.Binding) bool { return b.Addr.Is4() })
	hasIPv6 := slices.ContainsFunc(bindings, isIPv6)
	expired4 := hasIPv4 && !fenced
	expired6 := hasIPv6 && k.keepalive.expired()
	expired := expired4 || expired6 || k.vethRebuilt
	if expired || !k.oldVIPsRemoved {
		if err := k.unbindAllExcept(bindings); err != nil {
			return err
		}
		k.oldVIPsRemoved = true
	}

	failures := []error{k.renewFenceAddress(lifetime)}
	if hasIPv6 {
		failures = append(failures, k.keepalive.send(lifetime))
	}
	if expired && errors.Join(failures...) == nil {
		for _, b := range bindings {
			failures = append(failures, k.bind(b))
		}
		k.vethRebuilt = errors.Join(failures...) != nil
	}
	return errors.Join(failures...)
}

// unbindAllExcept unbinds VIPs that are not in the list.
func (k *Kernel) unbindAllExcept(bindings []model.Binding) error {
	routed, err := k.hostRoutes()
	if err != nil {
		return err
	}
	for _, b := range bindings {
		delete(routed, b.Addr)
	}
	for addr := range routed {
		if err := k.unbind(model.Binding{Addr: addr}); err != nil {
			return err
		}
	}
	return nil
}

// hasFenceAddress reports whether the host has the address Fence. When it expires, the kernel removes the routes to all IPv4
// VIPs.
func (k *Kernel) hasFenceAddress() (bool, error) {
	addresses, err := dumpWithRetry(func() ([]netlink.Addr, error) {
		return k.hostHandle.AddrList(
			&netlink.GenericLink{LinkAttrs: netlink.LinkAttrs{Index: k.linkIndices.hostVeth}},
			netlink.FAMILY_V4,
		)
	})
	if err != nil {
		return false, fmt.Errorf("list the addresses of %s: %w", HostLink, err)
	}
	return slices.ContainsFunc(addresses, func(a netlink.Addr) bool {
		return a.IP.Equal(Fence.Addr().AsSlice())
	}), nil
}

// renewFenceAddress adds the host address Fence or extends its lifetime. That sets the lifetime of all IPv4 VIPs, because the
// kernel removes their routes when the address expires.
func (k *Kernel) renewFenceAddress(lifetime time.Duration) error {
	addr := &netlink.Addr{
		IPNet: ipNet(Fence), LinkIndex: k.linkIndices.hostVeth, Scope: unix.RT_SCOPE_LINK,
		Flags:    unix.IFA_F_NOPREFIXROUTE,
		ValidLft: keepaliveSeconds(lifetime),
	}
	if err := k.hostHandle.AddrReplace(nil, addr); err != nil {
		return fmt.Errorf("extend the lifetime of IPv4 VIPs (address %s on %s): %w",
			Fence.Addr(), HostLink, err)
	}
	return nil
}

// Unbind removes VIPs from their interfaces, together with their routes. A binding without an
// interface is removed everywhere. Unbind returns the failures. A missing VIP is no error.
func (k *Kernel) Unbind(bindings []model.Binding) map[netip.Addr]error {
	k.mu.Lock()
	defer k.mu.Unlock()
	failed := map[netip.Addr]error{}
	err := k.repairVethPair()
	for _, b := range bindings {
		if err != nil {
			failed[b.Addr] = err
		} else if err := k.unbind(b); err != nil {
			failed[b.Addr] = err
		}
	}
	return failed
}

func (k *Kernel) unbind(b model.Binding) error {
	indices, err := k.proxyInterfaces(b)
	if err != nil {
		return err
	}
	var failures []error
	for _, index := range indices {
		failures = append(failures, ignoreMissing(k.hostHandle.NeighDel(proxyEntry(b.Addr, index))))
	}
	failures = append(failures, ignoreMissing(k.hostHandle.RouteDel(k.hostRoute(b.Addr))),
		ignoreMissing(k.namespaceHandle.RouteDel(k.namespaceRoute(b.Addr))))
	if err := errors.Join(failures...); err != nil {
		return fmt.Errorf("unbind %s: %w", b.Addr, err)
	}
	return nil
}

// proxyInterfaces returns the interfaces with a proxy neighbour entry that must be removed for a
// binding.
func (k *Kernel) proxyInterfaces(b model.Binding) (indices []int, err error) {
	if b.Interface != "" {
		lan, err := findLink(k.hostHandle, b.Interface)
		if err != nil || lan == nil {
			return nil, err // the kernel deletes entries together with their interface
		}
		return []int{lan.Attrs().Index}, nil
	}
	neighbours, err := k.proxyEntries()
	for _, n := range neighbours {
		if n.IP.Equal(b.Addr.AsSlice()) {
			indices = append(indices, n.LinkIndex)
		}
	}
	return indices, err
}

// ignoreMissing returns nil if an error only says that the object to remove does not exist.
func ignoreMissing(err error) error {
	if errors.Is(err, unix.ESRCH) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENODEV) {
		return nil
	}
	return err
}

// hostRoute returns the host's route to a VIP. An IPv4 route has Fence as its source address, so the kernel removes the
// route when that address expires.
func (k *Kernel) hostRoute(vip netip.Addr) *netlink.Route {
	route := &netlink.Route{LinkIndex: k.linkIndices.hostVeth, Dst: singleIPNet(vip), Protocol: protocol}
	if vip.Is4() {
		route.Gw = Inside4.Addr().AsSlice()
		route.Src = Fence.Addr().AsSlice()
	} else {
		route.Gw = Inside6.Addr().AsSlice()
		route.Src = Host6.Addr().AsSlice()
	}
	return route
}

// namespaceRoute returns the route that makes a VIP local in the namespace. A route is used instead of an interface
// address, so that the kernel never chooses the VIP as a source address.
func (k *Kernel) namespaceRoute(vip netip.Addr) *netlink.Route {
	return &netlink.Route{
		LinkIndex: k.linkIndices.loopback, Dst: singleIPNet(vip), Protocol: protocol,
		Table: unix.RT_TABLE_LOCAL,
		Type:  unix.RTN_LOCAL, Scope: unix.RT_SCOPE_HOST,
	}
}

func proxyEntry(vip netip.Addr, index int) *netlink.Neigh {
	return &netlink.Neigh{
		LinkIndex: index, IP: vip.AsSlice(), Flags: netlink.NTF_PROXY,
		State: netlink.NUD_PERMANENT,
	}
}
