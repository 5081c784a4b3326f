package controller

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	nodeplan "github.com/fairlead/fairlead/pkg/plan"
)

// withHeader decides about the PROXY protocol of a frontend that has its other settings. Nodes and listed
// backends are the pool's, so only the pool knows what they expect. A port that asks for a header in vain stays
// closed. The result names a wish that does not apply.
func withHeader(
	f v1alpha1.Frontend, pool *v1alpha1.VIPPool, previous []v1alpha1.Frontend,
) (_ v1alpha1.Frontend, problem string) {
	if f.Protocol != corev1.ProtocolTCP {
		return f, ""
	}
	wish, ofPool := f.ProxyProtocol, viprequest.NoHeader
	if pool != nil {
		ofPool = cmp.Or(pool.Spec.ProxyProtocol, ofPool)
	} else if at := slices.IndexFunc(previous, func(o v1alpha1.Frontend) bool { return viprequest.CompareFrontends(o, f) == 0 }); at >= 0 {
		ofPool = cmp.Or(previous[at].ProxyProtocol, ofPool)
	}
	f.ProxyProtocol = cmp.Or(wish, ofPool)
	needed := f.ProxyProtocol != viprequest.NoHeader || len(f.ClientRanges()) < len(f.SourceRanges)
	if b := f.Backends; b != nil && (b.Kind == v1alpha1.BackendNodes || b.Kind == v1alpha1.BackendStatic) && f.ProxyProtocol != ofPool {
		problem = fmt.Sprintf("port %s asks for PROXY protocol %s, and for backends of kind %s only spec.proxyProtocol of "+
			"the VIPPool decides (%s): make both the same", viprequest.PortString(f), wish, b.Kind, ofPool)
		f.ProxyProtocol, needed = ofPool, true
	}
	if f.ProxyProtocol == viprequest.NoHeader {
		f.ProxyProtocol = ""
	}
	if needed {
		f.SourceRanges = slices.Concat(f.ClientRanges(), []string{v1alpha1.OnlyWithHeader})
		if slices.Contains([]v1alpha1.Forwarding{v1alpha1.ForwardTransparent, v1alpha1.ForwardDirect, v1alpha1.ForwardTunnel},
			f.Forwarding) {
			f.Forwarding = v1alpha1.ForwardMasquerade
		}
	}
	return f, problem
}

// relayClash says why a frontend cannot join the frontends of a VIP: one of them has the port that the relay needs
// for the other. The result is "" if it can.
func relayClash(f v1alpha1.Frontend, others []v1alpha1.Frontend) string {
	for i := range others {
		taken := &others[i]
		if nodeplan.TakesRelayPort(&f, taken) {
			taken = &f
		} else if !nodeplan.TakesRelayPort(taken, &f) {
			continue
		}
		return fmt.Sprintf("port %s stays closed: an address with the PROXY protocol can have no port %s, which the "+
			"relay needs; use another port, or another address", viprequest.PortString(f), viprequest.PortString(*taken))
	}
	return ""
}
