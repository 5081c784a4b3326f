package convert

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func (m *metallb) readBGP(spec *node) {
	a := readAdvertisement(spec)
	a.communities, a.peers = m.attributes(spec), spec.get("peers")
	a.peers.texts()
	a.limits = append(a.limits, a.peers)
	m.bgp = append(m.bgp, a)
}

// attributes reads the attributes of routes, and returns the communities.
func (m *metallb) attributes(from *node) []v1alpha1.Community {
	from.get("aggregationLength").noEquivalent(remedyAggregation, "32")
	from.get("aggregationLengthV6").noEquivalent(remedyAggregation, "128")
	from.get("localPref").noEquivalent(remedyPreference, "0")
	return communitiesOf(m.named, from.get("communities").items()...)
}

func (a *metallbAdvertisement) reaches(peer *object) bool {
	return len(a.peers.parts) == 0 ||
		slices.ContainsFunc(a.peers.parts, func(name *node) bool { return name.value == peer.Name })
}

// peers converts the BGPPeers. In Fairlead every router learns all pools, so a router that learns
// nothing is left out.
func (m *metallb) peers(all []*object) {
	var converted []*object
	for _, o := range all {
		learns := slices.ContainsFunc(m.bgp, func(a *metallbAdvertisement) bool { return a.reaches(o) })
		if len(m.bgp) > 0 && !learns {
			o.get("spec").ignore()
			o.remark("is in spec.peers of no BGPAdvertisement, so the router learns no address",
				"the router is left out, because in Fairlead it would learn all pools")
		} else if m.peer(o.get("spec"), o.Name) {
			converted = append(converted, o)
		}
	}
	for _, a := range m.bgp {
		if a.peers.isSet() &&
			(len(all) == 0 || slices.ContainsFunc(converted, func(o *object) bool { return !a.reaches(o) })) {
			a.peers.note("has no equivalent",
				"all routers learn the pool; let a router refuse what it should not have")
		}
	}
}

// peer converts a router: the spec of a BGPPeer, or an entry of the ConfigMap.
func (m *metallb) peer(spec *node, name string) bool {
	nodes := spec.get("nodeSelectors")
	d := peerDraft{
		name: name, localASN: spec.get("myASN"), asn: spec.get("peerASN"), router: spec.get("peerAddress"),
		hold: spec.get("holdTime"), keepalive: spec.get("keepaliveTime"), password: spec.get("password"),
		bfd: spec.get("bfdProfile").text() != "", nodes: validSelectors(nodes.items()...), limits: []*node{nodes},
	}
	if vrf := spec.get("vrf"); vrf.isSet() {
		spec.ignore()
		vrf.note("has no equivalent", "the router is left out, because its sessions would use another network")
		return false
	}
	dynamic := spec.get("dynamicASN")
	if dynamic.ignore("internal"); dynamic.used {
		d.asn = d.localASN
	}
	dynamic.noEquivalent("the BGPPeer accepts any AS number; set spec.asn")
	if local := spec.get("localASN"); local.isSet() { // the number that this router sees
		d.localASN.ignore()
		d.localASN = local
	}
	if secret := spec.get("passwordSecret"); secret.isSet() {
		d.password.ignore()
		d.password = secret
	}
	d.keepalive.ignore("0s")
	spec.get("peerPort").noEquivalent(remedyPort, "179", "0")
	spec.get("sourceAddress").noEquivalent(remedySource)
	spec.get("connectTime").noEquivalent(remedyTime)
	spec.get("routerID").noEquivalent(remedyID)
	spec.get("interface").noEquivalent("Fairlead needs the address of the router")
	// Sessions of Fairlead always cross routers, restart gracefully, and carry both families.
	spec.get("ebgpMultiHop").ignore()
	spec.get("enableGracefulRestart").ignore()
	spec.get("dualStackAddressFamily").ignore()
	spec.get("disableMP").ignore("false")
	return m.addPeer(d)
}
