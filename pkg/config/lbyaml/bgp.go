package lbyaml

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/fairlead/fairlead/manifests"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// filePeer is an entry of the "bgp" list in lb.yaml: the spec of a BGPPeer, its name, and the password of its sessions.
type filePeer struct {
	v1alpha1.BGPPeerSpec
	Name     string `json:"name"`
	Password string `json:"password"`
}

func peerSchema() *schema {
	peer := specSchema(manifests.BGPPeers)
	peer.accept("localASN", "addresses", "asn", "sourceAddress", "sourceInterface", "gracefulRestart", "bfd", "holdSeconds")
	peer.Properties["password"] = &schema{Type: "string"}
	peer.Properties["name"] = &schema{Type: "string", Pattern: namePattern}
	return peer
}

// parseBGPPeers returns a BGPPeer for each entry of the "bgp" list, and the passwords by peer name. An entry without a
// name is named after its path, such as "bgp[0]".
func (p *Problems) parseBGPPeers(entries []filePeer, hosts int) ([]*v1alpha1.BGPPeer, map[string]string) {
	var peers []*v1alpha1.BGPPeer
	passwords := map[string]string{}
	// named maps each router's address to the place in the file that lists it first, in order to detect duplicates. The
	// zero Addr stands for an entry that peers with the hosts' default gateways.
	named := map[netip.Addr]string{}

	for i, entry := range entries {
		path := indexPath("bgp", i)
		for j, text := range entry.Addresses {
			place := indexPath(path+".addresses", j)
			if router := p.parseRouter(place, string(text)); router.IsValid() {
				p.checkRouterOnce(named, place, router, router.String()+" is")
			}
		}
		if len(entry.Addresses) == 0 {
			p.checkRouterOnce(named, path, netip.Addr{}, "the default gateways are")
		}

		p.checkASN(path+".localASN", &entry.LocalASN)
		p.checkASN(path+".asn", entry.ASN)
		p.checkSource(path, entry, hosts)

		name := cmp.Or(entry.Name, path)
		if _, taken := passwords[name]; taken {
			p.Add(path+".name", "the name %s is already used by another entry in the \"bgp\" list. Choose a different name", excerpt(name))
		}
		peers = append(peers,
			&v1alpha1.BGPPeer{Name: name, Spec: entry.BGPPeerSpec})
		passwords[name] = entry.Password
	}
	return peers, passwords
}

// parseRouter reads the address of a router, which may be link-local.
func (p *Problems) parseRouter(path, text string) netip.Addr {
	addr, err := netip.ParseAddr(text)
	if err != nil || !addr.IsLinkLocalUnicast() || addr.Unmap().Is4() {
		return p.parseAddress(path, text)
	}
	if !interfacePattern.MatchString(addr.Zone()) {
		p.Add(path, "%s is a link-local address without an interface. "+
			"Append the interface that connects to the router, for example %s%%eth0",
			excerpt(text), addr.WithZone(""))
	}
	return addr
}

// checkSource validates sourceAddress. It repeats the CEL rules of the BGPPeer CRD, which are not evaluated for a file.
func (p *Problems) checkSource(path string, entry filePeer, hosts int) {
	if entry.SourceAddress == "" {
		return
	}

	path += ".sourceAddress"
	source := p.parseAddress(path, entry.SourceAddress)
	switch {
	case !source.IsValid():
	case entry.SourceInterface != "":
		p.Add(path, "sourceAddress %s cannot be combined with sourceInterface. Remove one of the two fields", source)
	case slices.ContainsFunc(entry.Addresses, func(router v1alpha1.RouterAddress) bool {
		return strings.Contains(string(router), ":") != source.Is6()
	}):
		p.Add(path, "%s is not in the same IP family as the routers in the field \"addresses\". "+
			"Create one entry in the \"bgp\" list for IPv4 and another for IPv6", source)
	case hosts > 1:
		p.addNote(path, "the source address %s can belong to only one host, but the file lists several hosts. "+
			"Use sourceInterface instead, or set a different sourceAddress in each host's file", source)
	}
}

// checkRouterOnce adds a note if a router is listed a second time. The map named holds the place in the file where each
// router was first listed, and checkRouterOnce adds new routers to it.
func (p *Problems) checkRouterOnce(named map[netip.Addr]string, path string, router netip.Addr, subject string) {
	if first := named[router]; first != "" {
		p.addNote(path, "%s also listed in %s. A router accepts only one session from each host, so remove one of the two",
			subject, first)
		return
	}
	named[router] = path
}

// checkASN rejects reserved AS numbers. It repeats a CEL rule of the BGPPeer CRD, which is not evaluated for a file.
func (p *Problems) checkASN(path string, asn *v1alpha1.ASN) {
	if asn != nil && (*asn == 23456 || *asn == 65535) {
		p.Add(path, "ASN %d is reserved (RFC 6793, RFC 7300). Use the ASN assigned to your hosts or routers, or a private ASN "+
			"(64512 to 65534)", *asn)
	}
}

// checkRoutes validates the BGP settings of a VIP.
func (f *HostFile) checkRoutes(p *Problems, vip fileVIP, object *v1alpha1.VIP) {
	if object.Spec.ByBGP() && len(f.Peers) == 0 {
		p.Add(vip.path+".announce", "no BGP router is configured. Add a top-level field such as \"bgp: [{localASN: 64512}]\", with the "+
			"ASN of the hosts")
	}
	for _, peer := range f.Peers {
		if slices.ContainsFunc(peer.Spec.Addresses, func(text v1alpha1.RouterAddress) bool {
			router, err := netip.ParseAddr(string(text))
			return err == nil && router == vip.addr
		}) {
			p.addNote(vip.addressPath, "no host will announce %s, because it is the address of a router in %s. "+
				"Choose an unused address for the VIP", vip.addr, peer.Name)
		}
	}

	if !object.Spec.OnLAN() && len(vip.Hosts) > 0 {
		p.Add(vip.path+".hosts", "the field \"hosts\" cannot be set for a BGP VIP, because every host announces such a VIP. Remove the field")
	}
	f.checkPeersOf(p, vip)
	f.checkAggregate(p, vip)

	for i, community := range vip.Communities {
		numbers := strings.Split(string(community), ":")
		bits := 16
		valid := len(numbers) == 2 || len(numbers) == 3
		if len(numbers) == 3 {
			bits = 32
		}
		for _, number := range numbers {
			_, err := strconv.ParseUint(number, 10, bits)
			valid = valid && err == nil
		}
		if !valid {
			p.Add(indexPath(vip.path+".communities", i), "%s is not a valid BGP community. "+
				"Use two numbers up to 65535 (64512:100), or three numbers up to 4294967295 (64512:1:100)", excerpt(string(community)))
		}
	}
}

// checkPeersOf checks that every name in a VIP's bgpPeers is an entry of the "bgp" list.
func (f *HostFile) checkPeersOf(p *Problems, vip fileVIP) {
	for i, name := range vip.BGPPeers {
		if _, exists := f.Passwords[name]; !exists {
			p.Add(indexPath(vip.path+".bgpPeers", i), "the \"bgp\" list has no entry named %s. Correct the name, "+
				"or set the field \"name\" of the intended entry", excerpt(name))
		}
	}
}

// checkAggregate rejects an aggregate route that contains a host or a router, because it would divert their traffic.
func (f *HostFile) checkAggregate(p *Problems, vip fileVIP) {
	route := vip.Aggregate.Around(vip.addr)
	if !route.IsValid() || route.IsSingleIP() {
		return
	}

	var inUse []netip.Addr
	for _, host := range f.Hosts {
		inUse = append(inUse, host.Addresses...)
	}
	for _, peer := range f.Peers {
		for _, text := range peer.Spec.Addresses {
			router, _ := netip.ParseAddr(string(text)) // on an error router is the zero Addr, which no route contains
			inUse = append(inUse, router)
		}
	}

	if i := slices.IndexFunc(inUse, route.Contains); i >= 0 {
		p.Add(vip.path+".aggregate", "the aggregate route %s includes %s, which belongs to a host or router. "+
			"Use a longer prefix, or a VIP in a different subnet", route, inUse[i])
	}
}
