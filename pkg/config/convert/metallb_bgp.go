package convert

import (
	"slices"
)

func (m *metallb) readBGP(spec *node) {
	a := readAdvertisement(spec)
	m.readRouteAttributes(spec, &a.advertisement)
	spec.get("asPathPrepend").noEquivalent("Fairlead does not prepend the AS path, so routers may start to prefer these routes. "+
		"Set spec.communities of the VIPPool, and configure the routers to lower the preference of routes with that community", "0")
	a.peers = spec.get("peers")
	a.peers.texts()
	a.limits = append(a.limits, a.peers)
	m.bgp = append(m.bgp, a)
}

// readRouteAttributes reads an advertisement's aggregation lengths and communities. localPref only gets a note.
func (m *metallb) readRouteAttributes(from *node, a *advertisement) {
	a.aggregate = aggregateOf(from.get("aggregationLength"), from.get("aggregationLengthV6"))
	from.get("localPref").noEquivalent(remedyPreference, "0")
	a.communities = communitiesOf(m.named, from.get("communities").items()...)
}

// reaches reports whether the advertisement applies to the named BGPPeer.
func (a *metallbAdvertisement) reaches(peer string) bool {
	return len(a.peers.children) == 0 ||
		slices.ContainsFunc(a.peers.children, func(name *node) bool { return name.value == peer })
}

// convertPeers converts MetalLB's BGPPeers, except those that receive no advertisement. If an advertisement names a
// peer that was not converted, the converted pools still list that name in spec.bgpPeers, because the user may create
// the BGPPeer later.
func (m *metallb) convertPeers(all []*object) {
	converted := map[string]bool{}
	add := func(peer, name string, nodes selectorList) {
		gets := map[*advertisement]bool{}
		for _, a := range m.bgp {
			gets[&a.advertisement] = a.reaches(peer)
		}
		converted[peer] = true
		m.routers = append(m.routers, router{name, nodes, func(a *advertisement) bool { return gets[a] }})
	}

	for _, o := range all {
		learns := slices.ContainsFunc(m.bgp, func(a *metallbAdvertisement) bool { return a.reaches(o.Name) })
		if len(m.bgp) > 0 && !learns {
			o.get("spec").ignore()
			o.noteObject("is not in spec.peers of any BGPAdvertisement, so it does not receive any routes",
				"the BGP peer is not converted")
		} else if name, ok := m.convertPeer(o.get("spec"), o.Name); ok {
			add(o.Name, name, selectorListOf(validSelectors(o.get("spec.nodeSelectors").items()...)))
		}
	}

	for _, a := range m.bgp {
		for _, peer := range a.peers.children {
			if !converted[peer.value] {
				name, _ := m.uniqueName(m.peerNames, peer.value)
				add(peer.value, name, nil)
				peer.note("is not one of the converted BGP peers", "the converted pools still list "+name+" in spec.bgpPeers. "+
					"Create that BGPPeer, or remove the name from the pools")
			}
		}
	}
}

// setRouters sets a pool's spec.bgpPeers. It also sets withdrawWithoutBackends, because MetalLB announces an address
// only while its Service has a ready endpoint.
func (m *metallb) setRouters(d *poolDraft) {
	forAll := slices.ContainsFunc(m.bgp, func(a *metallbAdvertisement) bool {
		return len(a.peers.children) == 0 && slices.Contains(d.routes, &a.advertisement)
	})
	d.setBGPPeers(m.routers, !forAll)
	d.setWithdrawWithoutBackends()
}

// convertPeer converts a router: the spec of a BGPPeer, or an entry of the ConfigMap.
func (m *metallb) convertPeer(spec *node, name string) (string, bool) {
	nodes := spec.get("nodeSelectors")
	d := peerDraft{
		name: name, localASN: spec.get("myASN"), asn: spec.get("peerASN"), router: spec.get("peerAddress"),
		hold: spec.get("holdTime"), keepalive: spec.get("keepaliveTime"), password: spec.get("password"),
		bfd: spec.get("bfdProfile").text() != "", nodes: validSelectors(nodes.items()...), limits: []*node{nodes},
		source: spec.get("sourceAddress"), graceful: spec.get("enableGracefulRestart"),
	}
	if vrf := spec.get("vrf"); vrf.isSet() {
		spec.ignore()
		vrf.note("has no equivalent in Fairlead", "the BGP peer is not converted, because its sessions would run outside the VRF")
		return "", false
	}

	dynamic := spec.get("dynamicASN")
	dynamic.ignore("internal")
	if dynamic.used {
		d.asn = d.localASN
	}
	dynamic.noEquivalent("the converted BGPPeer accepts any remote ASN. To restrict it, set spec.asn")
	if local := spec.get("localASN"); local.isSet() { // overrides myASN as the AS number that this router sees
		d.localASN.ignore()
		d.localASN = local
	}

	if secret := spec.get("passwordSecret"); secret.isSet() {
		d.password.ignore()
		d.password = secret
	}

	d.keepalive.ignore("0s")
	spec.get("peerPort").noEquivalent(remedyPort, "179", "0")
	spec.get("connectTime").noEquivalent(remedyTime)
	spec.get("routerID").noEquivalent(remedyID)
	spec.get("interface").noEquivalent("set spec.addresses of a BGPPeer to the router's link-local address and interface, such " +
		"as fe80::1%eth0")
	// These fields are not needed, because Fairlead's sessions always allow multihop and carry both IP families.
	spec.get("ebgpMultiHop").ignore()
	spec.get("dualStackAddressFamily").ignore()
	spec.get("disableMP").ignore("false")

	return m.addPeer(d)
}
