package convert

import (
	"fmt"
	"net/netip"
	"strconv"
	"strings"
)

// convertRouters converts the BGP peers in kube-vip's environment variables and flags to BGPPeers.
func (k *kubeVIPPods) convertRouters() {
	c := k.from.collector
	d := peerDraft{
		localASN: k.setting("bgp_as", "localAS"), hold: k.setting("bgp_hold_time", "bgpHoldTimer"),
		keepalive: k.setting("bgp_keepalive_interval", "bgpKeepAliveInterval"),
	}
	d.keepalive.ignore("10")
	d.nodes, d.limits = k.nodes()
	k.setting("bgp_multihop", "multihop").ignore() // Fairlead's sessions always allow multihop
	d.source = k.setting("bgp_sourceip", "sourceIP")
	d.sourceInterface = k.setting("bgp_sourceif", "sourceIF")
	k.setting("bgp_routerid", "bgpRouterID").noEquivalent(remedyID)
	k.env.get("bgp_routerinterface").noEquivalent(remedyID)

	add := func() {
		d.name = fmt.Sprintf("kube-vip-%d", len(c.result.Peers)+1)
		c.addPeer(d)
	}
	d.router = k.setting("bgp_peeraddress", "peerAddress")
	if d.router.isSet() {
		d.asn = k.setting("bgp_peeras", "peerAS")
		d.password = k.setting("bgp_peerpass", "peerPass")
		add()
	}

	list := k.setting("bgp_peers", "bgppeers")
	for i, text := range strings.Split(list.text(), ",") {
		entry := &node{parent: list, name: index(i)}
		text = strings.TrimSpace(text)
		if text != "" && readKubeVIPPeer(entry, text, &d) {
			add()
		}
	}
}

// readKubeVIPPeer parses a BGP peer in kube-vip's format ADDRESS:AS:PASSWORD:MULTIHOP:PORT:MPBGP:BFD, in which the last
// five fields are optional. If a password contains a comma or a colon, part of it is parsed as another field. To avoid
// revealing that part, the notes quote only numeric values.
func readKubeVIPPeer(entry *node, text string, d *peerDraft) bool {
	address, rest, _ := strings.Cut(text, ":")
	if end := strings.Index(text, "]:"); end > 0 {
		address = strings.Trim(text[:end], "[")
		rest = text[end+2:]
	}

	fields := make([]string, 7)
	copy(fields, strings.SplitN(rest, ":", len(fields)))
	if _, err := netip.ParseAddr(address); err != nil {
		entry.noteValue("", "does not start with an IP address",
			"the BGP peer is not converted. Use the format 192.0.2.1:ASN or [2001:db8::1]:ASN")
		return false
	}

	d.router = entry.add("address", address)
	d.asn = entry.add("AS", fields[0])
	d.password = entry.add("password", fields[1])
	if port, err := strconv.ParseUint(fields[3], 10, 16); err == nil && port != 179 {
		entry.add("port", fields[3]).noteValue(fields[3], "has no equivalent in Fairlead", remedyPort)
	}
	if fields[4]+fields[6] != "" {
		entry.noteValue("", "has next-hop (MP-BGP) settings or unknown fields", "these settings are not converted")
	}

	on, times, _ := strings.Cut(fields[5], ";")
	d.bfd = isOn(entry.add("BFD", on))
	if d.bfd && times != "300;300;3" && strings.Trim(times, ";") != "" {
		entry.peek("BFD").noteValue(times, "has no equivalent in Fairlead", remedyBFD)
	}
	return true
}
