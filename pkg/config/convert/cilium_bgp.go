package convert

import (
	"fmt"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// ciliumRouter is a Cilium BGP peer that has been converted to a BGPPeer.
type ciliumRouter struct {
	from  *node
	name  string
	nodes selectorList
	// learns maps each IP family to the advertisements that Cilium sends to this router. It is nil if the input does
	// not show which advertisements the router gets. In that case the router is assumed to receive all of them.
	learns map[string][]*advertisement
}

// readBGP converts Cilium's BGP peers and advertisements. It drops the advertisements that are not sent to any peer.
func (c *cilium) readBGP(objects []*object) {
	for _, o := range ofKind(objects, "CiliumBGPAdvertisement") {
		for _, entry := range o.get("spec.advertisements").items() {
			c.convertAdvertisement(entry)
		}
	}

	configs, hasFamilies := map[string]*object{}, false
	for _, o := range ofKind(objects, "CiliumBGPPeerConfig") {
		configs[o.Name] = o
		hasFamilies = hasFamilies || o.get("spec.families").isSet()
	}

	c.sources = ciliumSources(objects)
	clusters := ofKind(objects, "CiliumBGPClusterConfig")
	complete := hasFamilies && len(ofKind(objects, "CiliumBGPAdvertisement")) > 0
	for _, o := range clusters {
		for _, instance := range o.get("spec.bgpInstances").items() {
			instance.get("name").ignore()
			for _, peer := range instance.get("peers").items() {
				c.convertPeer(instance, peer, configs, complete)
			}
		}
	}
	if len(clusters) > 0 {
		c.bgp = slices.DeleteFunc(c.bgp, c.reachesNoRouter)
	}

	for _, o := range ofKind(objects, "CiliumBGPPeeringPolicy") {
		for i, router := range o.get("spec.virtualRouters").items() {
			c.convertVirtualRouter(router, fmt.Sprintf("%s-%d", o.Name, i))
		}
	}
}

func (c *cilium) reachesNoRouter(a *advertisement) bool {
	for _, router := range c.routers {
		if router.learns == nil || slices.Contains(router.learns["ipv4"], a) ||
			slices.Contains(router.learns["ipv6"], a) {
			return false
		}
	}
	a.serviceField.parent.note("is not sent to any of the converted BGP peers", "the advertisement is not converted")
	return true
}

// notePodRoutes adds a note about the routes to pod or node networks that Cilium announces in the same BGP
// sessions.
func notePodRoutes(field *node) {
	field.note("advertises routes other than Service addresses, such as pod CIDRs, which Fairlead does not support",
		"Cilium and Fairlead cannot both peer with this router, because it accepts only one BGP session from each node. "+
			"Keep using Cilium for this router and its pools, or peer Fairlead with a different router")
}

// announcesLoadBalancers reports whether a list of Service address types includes LoadBalancerIP. Other types get a
// note.
func announcesLoadBalancers(kinds *node) bool {
	for _, kind := range kinds.items() {
		kind.noEquivalent("Fairlead announces only the addresses of its pools", "LoadBalancerIP")
	}
	return slices.Contains(kinds.texts(), "LoadBalancerIP")
}

// wellKnownCommunities are the numbers of communities with names (RFC 1997, RFC 3765, RFC 7999, RFC 8326).
var wellKnownCommunities = map[string]string{
	"no-export": "65535:65281", "no-advertise": "65535:65282", "no-export-subconfed": "65535:65283",
	"no-peer": "65535:65284", "blackhole": "65535:666", "planned-shut": "65535:0",
}

func (c *cilium) convertAdvertisement(entry *node) {
	if kind := entry.get("advertisementType"); kind.text() != "Service" {
		entry.ignore()
		notePodRoutes(kind)
		return
	}
	if !announcesLoadBalancers(entry.get("service.addresses")) {
		return
	}
	selector := entry.get("selector")
	if !selector.exists() {
		selector.note("is not set, so Cilium does not advertise any Service", "the advertisement is not converted")
		return
	}

	a := ciliumServices(selector)
	named := entry.get("attributes.communities")
	a.communities = communitiesOf(wellKnownCommunities, slices.Concat(
		named.get("standard").items(), named.get("large").items(), named.get("wellKnown").items())...)
	entry.get("attributes.localPreference").noEquivalent(remedyPreference)
	a.aggregate = aggregateOf(entry.get("service.aggregationLengthIPv4"), entry.get("service.aggregationLengthIPv6"))
	c.bgp = append(c.bgp, a)
}

// convertPeer converts a peer of a CiliumBGPClusterConfig. complete is true if the input shows which advertisements
// each peer receives. That requires CiliumBGPAdvertisements, and a CiliumBGPPeerConfig whose spec.families selects
// them.
func (c *cilium) convertPeer(instance, peer *node, configs map[string]*object, complete bool) {
	name := peer.get("name").text()
	reference := peer.get("peerConfigRef")
	reference.get("group").ignore(groupCilium)
	reference.get("kind").ignore("CiliumBGPPeerConfig")
	config := &node{parent: reference}
	if o := configs[reference.get("name").text()]; o != nil {
		config = o.get("spec")
	}

	router := ciliumRouter{from: peer}
	switch {
	case reference.isSet() && config.parent == reference:
		reference.get("name").note("is not in the input, so this BGP peer will receive the routes of all pools",
			"add the CiliumBGPPeerConfig to the input, and convert again")
	case !complete:
		c.add(Note{Object: peer.object().String(),
			Problem: "every BGP peer will receive the routes of all pools, because the input does not show which " +
				"advertisements each peer gets",
			Remedy: "add the CiliumBGPAdvertisements and the CiliumBGPPeerConfigs that select them to the input, and convert again"})
	default:
		router.learns = c.advertisementsByFamily(config.get("families"))
		if len(router.learns) == 0 {
			peer.ignore()
			peer.noteValue(name, "does not receive any Service advertisement, according to spec.families of its CiliumBGPPeerConfig",
				"the BGP peer is not converted")
			return
		}
	}

	d := ciliumSession(config, config.get("timers"), config.get("transport"))
	d.name, d.localASN = name, instance.get("localASN")
	d.asn = peer.get("peerASN")
	d.router = peer.get("peerAddress")
	if discovery := peer.get("autoDiscovery"); !d.router.isSet() && discovery.exists() {
		d.gateways = true
		discovery.get("mode").ignore("DefaultGateway")
		discovery.get("defaultGateway.addressFamily").noEquivalent(
			"by default, Fairlead peers with a node's IPv6 default gateway only if the node has no IPv4 gateway. "+
				"List the routers in spec.addresses of the BGPPeer", "ipv4")
	}

	config.get("ebgpMultihop").ignore() // Fairlead's sessions always allow multihop
	d.source = peer.get("localAddress")
	d.sourceInterface = config.get("transport.sourceInterface")
	if enabled := config.get("bfd.enabled"); !enabled.flag() && enabled.isSet() {
		config.get("bfd").ignore()
	} else if enabled.flag() {
		d.bfd = true
		config.get("bfd.transmitIntervalMilliseconds").noEquivalent(remedyBFD, "300")
		config.get("bfd.receiveIntervalMilliseconds").noEquivalent(remedyBFD, "300")
		config.get("bfd.detectionMultiplier").noEquivalent(remedyBFD, "3")
	}

	c.addRouter(d, router, c.sources[ciliumPeer{instance.get("name").value, name}]...)
}

// advertisementsByFamily returns the advertisements that the families of a CiliumBGPPeerConfig select.
func (c *cilium) advertisementsByFamily(families *node) map[string][]*advertisement {
	out := map[string][]*advertisement{}
	for _, family := range families.items() {
		afi := family.get("afi")
		field := family.get("advertisements")
		isIP := afi.value == "ipv4" || afi.value == "ipv6"
		if !isIP || family.get("safi").value != "unicast" {
			continue
		}

		afi.ignore()
		family.get("safi").ignore()
		for _, selector := range validSelectors(field) {
			for _, a := range c.bgp {
				if field.exists() && field.unconvertedPart() == nil && matches(selector, a.object().labels()) {
					out[afi.value] = append(out[afi.value], a)
				}
			}
		}
	}
	return out
}

// ciliumSession reads the settings of a BGP session from the YAML mappings that hold its general settings, its timers
// and its transport settings. Before Cilium v1.16 a single mapping held all of these, so the three arguments may be the
// same.
func ciliumSession(session, timers, transport *node) peerDraft {
	timers.get("connectRetryTimeSeconds").noEquivalent(remedyTime, "120")
	timers.get("keepAliveTimeSeconds").ignore("30")
	transport.get("peerPort").noEquivalent(remedyPort, "179")
	session.get("gracefulRestart.restartTimeSeconds").noEquivalent(remedyTime, "120")
	return peerDraft{
		hold: timers.get("holdTimeSeconds"), keepalive: timers.get("keepAliveTimeSeconds"),
		password: session.get("authSecretRef"), graceful: session.get("gracefulRestart.enabled"),
	}
}

func (c *cilium) addRouter(d peerDraft, router ciliumRouter, sources ...*node) {
	nodes := router.from.object().get("spec.nodeSelector")
	d.nodes = validSelectors(nodes)
	d.limits = []*node{nodes}
	for _, part := range d.bySource(sources) {
		if name, ok := c.addPeer(part); ok {
			router.name, router.nodes = name, selectorListOf(part.nodes)
			c.routers = append(c.routers, router)
		}
	}
}

// convertVirtualRouter converts one virtual router of a CiliumBGPPeeringPolicy, which is the resource that configured
// BGP before Cilium v1.16.
func (c *cilium) convertVirtualRouter(from *node, name string) {
	if pods := from.get("exportPodCIDR"); pods.flag() {
		notePodRoutes(pods)
	}

	selector := from.get("serviceSelector")
	kinds := from.get("serviceAdvertisements")
	if !selector.exists() || (kinds.isSet() && !announcesLoadBalancers(kinds)) {
		from.get("localASN").ignore()
		from.get("neighbors").note("do not receive any LoadBalancer IP (see serviceSelector)",
			"these BGP peers are not converted")
		return
	}

	a := ciliumServices(selector)
	c.bgp = append(c.bgp, a)
	learns := map[string][]*advertisement{"ipv4": {a}, "ipv6": {a}}

	for i, neighbor := range from.get("neighbors").items() {
		d := ciliumSession(neighbor, neighbor, neighbor)
		d.name = fmt.Sprintf("%s-%d", name, i)
		d.localASN = from.get("localASN")
		d.asn = neighbor.get("peerASN")
		d.router = neighbor.get("peerAddress")
		d.router.value, _, _ = strings.Cut(d.router.value, "/")
		neighbor.get("eBGPMultihopTTL").ignore()
		c.addRouter(d, ciliumRouter{from: neighbor, learns: learns})
	}
}

// noteNodes adds a note for each converted BGP pool that fewer nodes will announce than with Cilium. That happens if
// the pool's spec.nodeSelector excludes nodes that have a BGP session.
func (c *cilium) noteNodes(pools []v1alpha1.VIPPool) {
	for _, p := range pools {
		if nodes := p.Spec.NodeSelector; nodes != nil && slices.Contains(p.Spec.Announce, v1alpha1.AnnounceBGP) &&
			slices.ContainsFunc(c.routers, func(router ciliumRouter) bool {
				return !(selectorList{requirementsOf(*nodes)}).covers(router.nodes)
			}) {
			c.add(Note{Object: "VIPPool/" + p.Name, Field: "spec.nodeSelector",
				Problem: "was copied from a CiliumL2AnnouncementPolicy, but in Fairlead it also limits which nodes announce over BGP",
				Remedy:  "remove the selector if every node with a BGP session should announce the pool"})
		}
	}
}

// routersFor returns all routers, each with the advertisements that it receives for the IP family of address.
func (c *cilium) routersFor(address string) (out []router) {
	family := "ipv4"
	if isIPv6(address) {
		family = "ipv6"
	}
	for _, r := range c.routers {
		out = append(out, router{r.name, r.nodes, func(a *advertisement) bool {
			return r.learns == nil || slices.Contains(r.learns[family], a)
		}})
	}
	return out
}

// byFamily splits a dual-stack pool into an IPv4 and an IPv6 pool if some router receives different advertisements for
// the two families. Otherwise it returns the pool unchanged.
func (c *cilium) byFamily(d poolDraft) []poolDraft {
	isDualStack := slices.ContainsFunc(d.addresses, isIPv4) && slices.ContainsFunc(d.addresses, isIPv6)
	differsByFamily := func(r ciliumRouter) bool {
		return slices.ContainsFunc(d.routes, func(a *advertisement) bool {
			return slices.Contains(r.learns["ipv4"], a) != slices.Contains(r.learns["ipv6"], a)
		})
	}
	if !slices.Contains(d.spec.Announce, v1alpha1.AnnounceBGP) || !isDualStack || !slices.ContainsFunc(c.routers, differsByFamily) {
		return []poolDraft{d}
	}
	ipv6 := d
	ipv6.name = d.name + "-ipv6"
	ipv6.addresses = slices.DeleteFunc(slices.Clone(d.addresses), isIPv4)
	ipv6.exclude = nil
	d.addresses = slices.DeleteFunc(d.addresses, isIPv6)
	d.from.object().noteObject("uses different BGP peers for IPv6 and IPv4", "its IPv6 addresses were moved to a "+
		"separate pool named "+ipv6.name)
	return []poolDraft{d, ipv6}
}
