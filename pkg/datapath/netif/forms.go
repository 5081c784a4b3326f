package netif

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/fairlead/fairlead/pkg/model"
)

// form is a way in which a node has a VIP of Layer 2 mode, or a set of such ways. A VIP changes its form in Refresh, which
// adds the new form before it removes the old one, so that the node never stops answering.
type form uint8

const (
	// standard is an address on the VIP's interface. For IPv6 it is an address on lo: see proxy_ndp.go.
	standard form = 1 << iota
	// unlisted is an IPv4 address on lo, whose label names the VIP's interface. It needs arp_ignore=0 on that interface.
	unlisted
	// unbound is a route and a proxy neighbour entry: see unbound.go.
	unbound
)

// findVIPs returns the sorted VIPs that the listed addresses, unbound routes and proxy entries make up, and their forms.
func findVIPs(
	addresses []netlink.Addr, names map[int]string, unboundVIPs []netip.Addr, proxies []model.Binding,
) (bound []model.Binding, forms map[netip.Addr]form) {
	forms = map[netip.Addr]form{}
	needsProxy := map[netip.Addr]bool{}
	for _, a := range addresses {
		addr, name := addrOf(a.IP), names[a.LinkIndex]
		isElsewhere := name == "" || isFairleadDevice(name)
		if isElsewhere || addr.IsLinkLocalUnicast() || !looksLikeVIP(a) {
			continue
		}

		found := standard
		switch {
		case a.LinkIndex == loopback && addr.Is6():
			needsProxy[addr] = true
		case a.LinkIndex == loopback && a.Label != name:
			found = unlisted
			bound = append(bound, model.Binding{Addr: addr, Interface: a.Label})
		default:
			bound = append(bound, model.Binding{Addr: addr, Interface: name})
		}
		forms[addr] |= found
	}

	// An IPv4 address needs no proxy entry, so it is complete whatever is left of the unbound form.
	hasIPv4Address := func(vip netip.Addr) bool { return vip.Is4() && forms[vip]&^unbound != 0 }
	for _, vip := range unboundVIPs {
		forms[vip] |= unbound
		if !hasIPv4Address(vip) {
			needsProxy[vip] = true
		}
	}
	for _, proxy := range proxies {
		if proxy.Addr.Is4() {
			forms[proxy.Addr] |= unbound
		}
	}
	proxies = slices.DeleteFunc(proxies, func(proxy model.Binding) bool { return hasIPv4Address(proxy.Addr) })

	bound = append(bound, combineProxiedBindings(needsProxy, proxies)...)
	return slices.Compact(model.Sorted(bound, model.Binding.Compare)), forms
}

// SetForms chooses the forms of VIPs for the later calls of Bind, Refresh and Route. Until its first call, each VIP keeps the
// form that an earlier process gave it. The result is the number of changes.
func (k *Kernel) SetForms(forms model.AddressForms) (changed int, err error) {
	before := k.wantedForms.Swap(&forms)
	if before != nil && !before.Equal(forms) {
		k.changeCount.Add(1) // the next Refresh needs the forms that Bound finds
	}

	// The devices outlast the call that ends their use, because the VIPs on them do not have their new form yet.
	switch {
	case len(forms.Unbound) > 0, before != nil && len(before.Unbound) > 0:
		return k.prepareUnbound(forms.Unbound)
	case before == nil:
		return 0, nil // an earlier process may have left such VIPs
	}
	return k.RemoveUnbound()
}

// IsUnbound reports whether SetForms has chosen that a VIP is no local address.
func (k *Kernel) IsUnbound(vip netip.Addr) bool {
	forms := k.wantedForms.Load()
	return forms != nil && model.Has(forms.Unbound, vip)
}

// ListedVIP returns one of the given VIPs whose address belongs on its interface, where "hostname -I" finds it.
func (k *Kernel) ListedVIP(bindings []model.Binding) netip.Addr {
	located, _ := k.resolveInterfaces(bindings)
	for _, vip := range onlyIPv4(located) {
		if vip.form == standard {
			return vip.Addr
		}
	}
	return netip.Addr{}
}

// foundFormsOf returns the forms in which the last call of Bound has found a VIP.
func (k *Kernel) foundFormsOf(vip netip.Addr) form {
	k.formsMu.Lock()
	defer k.formsMu.Unlock()
	return k.foundForms[vip]
}

func (k *Kernel) wantedFormOf(vip indexedBinding) form {
	forms := k.wantedForms.Load()
	if forms == nil {
		found := k.foundFormsOf(vip.Addr)
		return max(found&standard, found&unlisted, found&unbound, standard)
	}

	switch {
	case model.Has(forms.Unbound, vip.Addr):
		return unbound
	case slices.Contains(forms.LooseARP, vip.Interface) && k.cilium.Load().mayUnlist(vip):
		return unlisted
	}
	return standard
}

// mayUnlist reports whether an IPv4 VIP works on lo. Outside the subnets of its interface, the VIP may be the only address
// with which the node can ask for its neighbours. Cilium would serve NodePorts at an address of lo.
func (v *ciliumView) mayUnlist(vip indexedBinding) bool {
	return !v.isPresent && slices.ContainsFunc(v.own[vip.ifIndex], func(own netip.Prefix) bool { return own.Contains(vip.Addr) })
}

// dummiesMustBeDown reports whether the dummy devices must be down, so that other programs skip their addresses.
func (k *Kernel) dummiesMustBeDown() bool {
	forms := k.wantedForms.Load()
	return k.cilium.Load().isPresent || (forms != nil && forms.Unlisted)
}

// splitUnbound separates the VIPs that get an address from those that do not.
func splitUnbound(vips []indexedBinding) (addressed, unboundVIPs []indexedBinding) {
	isUnbound := func(vip indexedBinding) bool { return vip.form == unbound }
	if !slices.ContainsFunc(vips, isUnbound) {
		return vips, nil
	}
	for _, vip := range vips {
		if isUnbound(vip) {
			unboundVIPs = append(unboundVIPs, vip)
		} else {
			addressed = append(addressed, vip)
		}
	}
	return addressed, unboundVIPs
}

// removeOldForms removes the forms of VIPs that the last call of Bound has found, and that are no longer wanted.
func (k *Kernel) removeOldForms(vips []indexedBinding) map[netip.Addr]error {
	return k.removeForms(vips, func(vip indexedBinding) form { return k.foundFormsOf(vip.Addr) &^ vip.form })
}

// removeForms removes the forms of VIPs that formsOf returns, and returns the failures. It leaves the proxy entries of IPv6
// VIPs, which every form needs.
func (k *Kernel) removeForms(vips []indexedBinding, formsOf func(indexedBinding) form) map[netip.Addr]error {
	byForm := map[form][]indexedBinding{}
	for _, vip := range vips {
		forms := formsOf(vip)
		for _, one := range []form{standard, unlisted, unbound} {
			if forms&one != 0 {
				vip.form = one
				byForm[one] = append(byForm[one], vip)
			}
		}
	}
	if len(byForm) == 0 {
		return nil
	}

	failed := k.removeIPv4(onlyIPv4(byForm[standard]))
	maps.Copy(failed, k.writeAddresses(onAddressDevices(slices.Concat(onlyIPv6(byForm[standard]), byForm[unlisted])), removeOp))
	maps.Copy(failed, k.writeAddresses(onlyIPv4(byForm[unbound]), removeProxyOp))
	maps.Copy(failed, k.writeUnbound(unboundLAN, addrsOf(byForm[unbound]), removeUnboundOp))

	k.formsMu.Lock()
	defer k.formsMu.Unlock()
	for one, removed := range byForm {
		for _, vip := range withoutFailed(removed, failed) {
			k.foundForms[vip.Addr] &^= one
		}
	}
	return failed
}

func addrsOf(vips []indexedBinding) []netip.Addr {
	return model.Map(vips, func(vip indexedBinding) netip.Addr { return vip.Addr })
}
