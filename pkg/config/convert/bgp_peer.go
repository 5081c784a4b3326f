package convert

import (
	"fmt"
	"net/netip"
	"regexp"
	"strconv"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// Limits of AS numbers and hold times, from the schema of BGPPeer.
const (
	maxASN         = 4294967294
	minHoldSeconds = 3
	maxHoldSeconds = 3600
)

// These texts are the advice in notes about BGP session settings that Fairlead does not have. The converters of several
// load balancers share them.
const (
	remedyPort = "Fairlead always connects to port 179. Configure the router to listen on that port"
	remedyID   = "each node chooses its own BGP router ID"
	remedyTime = "this timer is not configurable in Fairlead"
	remedyBFD  = "when spec.bfd of a BGPPeer is true, Fairlead uses an interval of 300 ms and a multiplier of 3. " +
		"The router can negotiate a longer interval"
	remedyPreference = "set spec.communities of the VIPPool, and configure the routers to set the local preference by community"
)

// peerDraft holds the input fields from which a BGPPeer is built. A field that the input does not set is an empty YAML
// node, not nil.
type peerDraft struct {
	name                                             string
	localASN, asn, router, hold, keepalive, password *node
	// source, sourceInterface and graceful are the input fields that set the session's source address, set its source
	// interface, and enable graceful restart. Each is nil if the source load balancer has no such setting.
	source, sourceInterface, graceful *node
	// gateways is true if the routers are the default gateways of the nodes. bfd enables BFD.
	gateways, bfd bool
	// nodes selects the Kubernetes nodes that open sessions. limits are the input fields that these selectors come
	// from.
	nodes  []metav1.LabelSelector
	limits []*node
}

// addPeer validates a draft and adds the BGPPeer. An invalid router is left out, with a note.
func (c *collector) addPeer(d peerDraft) (name string, ok bool) {
	hold := d.hold.duration()
	if d.keepalive.isSet() && !d.keepalive.used && d.keepalive.duration()*3 != hold {
		d.keepalive.note("has no equivalent in Fairlead", "the keepalive interval is always one third of spec.holdSeconds")
	}
	d.password.ignore() // a password gets its own note below, but only if the peer is converted

	spec, ok := d.spec()
	if !ok || !allLimitsConverted(d.limits, "BGP peer "+d.name) {
		return "", false
	}

	d.setSource(&spec)
	// Graceful restart is off by default in the source load balancers, but on in Fairlead. Disable it only if the input
	// does so explicitly, or uses BFD: with both enabled, a router may keep the routes of a dead node.
	lacksGraceful := d.graceful != nil && !d.graceful.flag()
	if lacksGraceful && (d.graceful.isSet() || d.bfd) {
		spec.GracefulRestart = new(false)
	}

	var exact bool
	spec.NodeSelector, exact = anyOf(d.nodes)
	if !exact {
		d.limits[0].noteValue("", "cannot be combined into a single node selector",
			"only the first selector is converted. Create a separate BGPPeer for each of the other selectors")
	}

	name, problem := c.uniqueName(c.peerNames, d.name)
	if problem != "" {
		d.router.object().noteValue(d.name, problem, "the converted BGPPeer is named "+name)
	}

	if hold != 0 {
		spec.HoldSeconds = int32(min(max(hold/time.Second, minHoldSeconds), maxHoldSeconds))
		if time.Duration(spec.HoldSeconds)*time.Second != hold {
			d.hold.note("is not a supported hold time", fmt.Sprintf("the converted BGPPeer uses %d seconds instead", spec.HoldSeconds))
		}
	}
	if d.password.isSet() {
		d.password.noteValue("", "is not converted, because Fairlead reads BGP passwords from the Secret fairlead-bgp",
			"run \"kubectl -n fairlead-system create secret generic fairlead-bgp --from-literal="+name+
				"=PASSWORD\", with one --from-literal for each BGPPeer that has a password")
	}

	c.result.Peers = append(c.result.Peers, v1alpha1.BGPPeer{
		APIVersion: v1alpha1.SchemeGroupVersion.String(), Kind: "BGPPeer",
		Name: name,
		Spec: spec,
	})
	return name, true
}

// setSource converts the source address or source interface of the BGP sessions.
func (d peerDraft) setSource(spec *v1alpha1.BGPPeerSpec) {
	const leftOut = "the source address is not converted, so each node chooses one from its routing table. " +
		"Correct the value, and convert again"
	if d.source != nil && d.source.isSet() {
		source, err := netip.ParseAddr(d.source.text())
		source = source.Unmap()
		isPlainAddress := err == nil && source.Zone() == ""
		if !isPlainAddress || (!d.gateways && source.Is6() != isIPv6(string(spec.Addresses[0]))) {
			d.source.note("is not an IP address in the same IP family as router "+d.name, leftOut)
		} else {
			spec.SourceAddress = source.String()
		}
	}

	switch field := d.sourceInterface; {
	case field == nil || !field.isSet():
	case spec.SourceAddress != "":
		field.note("is ignored, because a source address is also set", "the converted BGPPeer uses the source address")
	case !interfaceName.MatchString(field.text()):
		field.note("is not a valid interface name", leftOut)
	default:
		spec.SourceInterface = field.value
	}
}

// interfaceName matches an interface name that a BGPPeer accepts.
var interfaceName = regexp.MustCompile(`^[^\s/%:]{1,15}$`)

// spec converts the AS numbers and the router's address. If one is invalid, it adds a note for the first and returns
// false.
func (d peerDraft) spec() (spec v1alpha1.BGPPeerSpec, ok bool) {
	const leftOut = "the BGP peer is not converted. Correct the value, and convert again"
	local, localProblem := asnOf(d.localASN)
	asn, problem := asnOf(d.asn)
	anyASN := !d.asn.isSet() || d.asn.value == "0"
	router, err := netip.ParseAddr(d.router.text())

	switch {
	case localProblem != "":
		d.localASN.note(localProblem, leftOut)
	case problem != "" && !anyASN:
		d.asn.note(problem, leftOut)
	case !d.gateways && err != nil:
		d.router.note("is not an IP address", leftOut)
	case router.Zone() != "" && !isLinkLocalOnInterface(router):
		d.router.note("has an interface suffix, but is not a link-local IPv6 address with a valid interface name", leftOut)
	default:
		ok = true
	}

	spec = v1alpha1.BGPPeerSpec{LocalASN: local, BFD: d.bfd}
	if !anyASN {
		spec.ASN = &asn
	}
	if !d.gateways {
		spec.Addresses = []v1alpha1.RouterAddress{v1alpha1.RouterAddress(router.Unmap().String())}
	}
	return spec, ok
}

// isLinkLocalOnInterface reports whether addr is a link-local IPv6 address whose zone is a valid interface name.
func isLinkLocalOnInterface(addr netip.Addr) bool {
	return !addr.Is4In6() && addr.IsLinkLocalUnicast() && interfaceName.MatchString(addr.Zone())
}

func asnOf(n *node) (asn v1alpha1.ASN, problem string) {
	number, err := strconv.ParseInt(n.text(), 10, 64)
	switch {
	case err != nil || number < 1 || number > maxASN:
		return 0, "is not a valid ASN"
	case number == 23456 || number == 65535:
		return 0, "is a reserved ASN (RFC 6793, RFC 7300)"
	}
	return v1alpha1.ASN(number), ""
}
