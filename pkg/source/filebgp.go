package source

import (
	"net/netip"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/manifests"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// filePeer is an entry of bgp: the settings of a BGPPeer, and the password of its sessions.
type filePeer struct {
	v1alpha1.BGPPeerSpec
	Password string `json:"password"`
}

func peerSchema() *schema {
	peer := specSchema(manifests.BGPPeers)
	peer.onlyInClusters("nodeSelector")
	peer.Properties["password"] = &schema{Type: "string"}
	return peer
}

// peers returns a BGPPeer for each entry of bgp, with the place in the file as its name.
func (p *Problems) peers(entries []filePeer) ([]*v1alpha1.BGPPeer, map[string]string) {
	var peers []*v1alpha1.BGPPeer
	passwords := map[string]string{}
	named := map[netip.Addr]string{} // the invalid address stands for the default gateways
	for i, entry := range entries {
		path := at("bgp", i)
		for j, text := range entry.Addresses {
			place := at(path+".addresses", j)
			if router := p.address(place, string(text)); router.IsValid() {
				p.nameOnce(named, place, router, router.String()+" is")
			}
		}
		if len(entry.Addresses) == 0 {
			p.nameOnce(named, path, netip.Addr{}, "the default gateways are")
		}
		p.asn(path+".localASN", &entry.LocalASN)
		p.asn(path+".asn", entry.ASN)
		peers = append(peers,
			&v1alpha1.BGPPeer{ObjectMeta: metav1.ObjectMeta{Name: path}, Spec: entry.BGPPeerSpec})
		passwords[path] = entry.Password
	}
	return peers, passwords
}

// nameOnce records the place of a router, or notes that an earlier place has the router.
func (p *Problems) nameOnce(named map[netip.Addr]string, path string, router netip.Addr, subject string) {
	if first := named[router]; first != "" {
		p.note(path, "%s also in %s, and a router takes one session from a host: remove one of the two",
			subject, first)
		return
	}
	named[router] = path
}

// asn checks what the schema of an AS number says in CEL.
func (p *Problems) asn(path string, asn *v1alpha1.ASN) {
	if asn != nil && (*asn == 23456 || *asn == 65535) {
		p.Add(path, "%d is reserved (RFC 6793, RFC 7300): use the AS number of your hosts or routers, or "+
			"a private one (64512 to 65534)", *asn)
	}
}

// checkRoutes checks the settings for BGP of a VIP.
func (f *HostFile) checkRoutes(p *Problems, vip fileVIP, object *v1alpha1.VIP) {
	if object.Spec.ByBGP() && len(f.Peers) == 0 {
		p.Add(vip.path+".announce", "BGP needs routers: add bgp: [{localASN: 64512}] at the top, with the "+
			"AS number of the hosts")
	}
	for _, peer := range f.Peers {
		if slices.ContainsFunc(peer.Spec.Addresses, func(text v1alpha1.RouterAddress) bool {
			router, err := netip.ParseAddr(string(text))
			return err == nil && router == vip.addr
		}) {
			p.note(vip.addressPath, "%s is a router of %s, so no host takes it: choose an address that no "+
				"machine has", vip.addr, peer.Name)
		}
	}
	if !object.Spec.OnLAN() && len(vip.Hosts) > 0 {
		p.Add(vip.path+".hosts", "all hosts announce a VIP by BGP: remove the field")
	}
	for i, community := range vip.Communities {
		numbers := strings.Split(string(community), ":")
		bits, valid := 16, len(numbers) == 2 || len(numbers) == 3
		if len(numbers) == 3 {
			bits = 32
		}
		for _, number := range numbers {
			_, err := strconv.ParseUint(number, 10, bits)
			valid = valid && err == nil
		}
		if !valid {
			p.Add(at(vip.path+".communities", i), "%s must be two numbers up to 65535 (64512:100), or "+
				"three numbers up to 4294967295 (64512:1:100)", excerpt(string(community)))
		}
	}
}
