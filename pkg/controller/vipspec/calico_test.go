package vipspec

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// calicoSite is one Service beside Calico's eBPF data plane.
type calicoSite struct {
	contribution Contribution
	frontend     v1alpha1.Frontend
	vip          v1alpha1.VIP
	pool         v1alpha1.VIPPool
	cluster      Facts
}

func newCalicoSite() *calicoSite {
	_, requester := webService()
	s := &calicoSite{frontend: frontendOf("web", 80), vip: v1alpha1.VIP{Name: "192.0.2.1"}, pool: v1alpha1.VIPPool{Name: "lan"}}
	s.contribution = Contribution{Requester: requester}
	s.contribution.FrontendsForFamily = func(corev1.IPFamily) []v1alpha1.Frontend { return []v1alpha1.Frontend{s.frontend} }
	s.cluster = NewFacts(nil, []Report{{CalicoUsesEBPF: true}})
	s.cluster.Calico.IsKnown = true
	return s
}

func (s *calicoSite) exclude() {
	s.cluster.Calico.Excluded = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/28")}
}

func TestBesideCalicoEBPFAVIPIsUnboundOrExcludedOrReported(t *testing.T) {
	const setting = "Add 192.0.2.1/32 to spec.bpfExcludeCIDRsFromNAT"
	for name, test := range map[string]struct {
		change    func(*calicoSite)
		isUnbound bool
		warning   string
	}{
		"the default":        {func(*calicoSite) {}, true, ""},
		"the default of BGP": {func(s *calicoSite) { s.pool.Spec.Announce = []v1alpha1.Announcement{v1alpha1.AnnounceBGP} }, true, ""},
		"source ranges":      {func(s *calicoSite) { s.frontend.SourceRanges = []string{"10.0.0.0/8"} }, true, ""},
		"an upgrade":         {func(s *calicoSite) { s.vip.Spec.Frontends = []v1alpha1.Frontend{s.frontend} }, true, ""},
		"isolated speakers":  {func(s *calicoSite) { s.cluster = NewFacts(nil, []Report{{CalicoUsesEBPF: true, Isolated: true}}) }, false, ""},
		"an excluded pool":   {(*calicoSite).exclude, false, ""},
		"a chosen mode":      {func(s *calicoSite) { s.pool.Spec.Forwarding = v1alpha1.ForwardMasquerade }, false, setting},
		"a port range":       {func(s *calicoSite) { s.frontend.EndPort = 90 }, false, setting},
		"a gateway":          {func(s *calicoSite) { s.pool.Spec.Gateways = []v1alpha1.GatewayAddress{"192.0.2.254"} }, false, "spec.gateways"},
		"SCTP":               {func(s *calicoSite) { s.frontend.Protocol = corev1.ProtocolSCTP }, false, "does not support SCTP"},
		"another service proxy": {func(s *calicoSite) {
			s.contribution.CalicoOptOut = CalicoOptOut(&corev1.Service{Labels: map[string]string{"service.kubernetes.io/service-proxy-name": "x"}})
		}, false, "service-proxy-name"},
		"an excluded Service": {func(s *calicoSite) {
			s.contribution.CalicoOptOut = CalicoOptOut(&corev1.Service{Annotations: map[string]string{"projectcalico.org/natExcludeService": "true"}})
		}, false, "natExcludeService"},
		"a leftover of kube-proxy": {func(s *calicoSite) { s.cluster.kubeProxyUsesIPVS = true }, false, "ip link delete kube-ipvs0"},
		"ServiceProxy and a leftover of kube-proxy": {func(s *calicoSite) {
			s.pool.Spec.Forwarding, s.cluster.kubeProxyUsesIPVS = v1alpha1.ForwardServiceProxy, true
		}, true, "ip link delete kube-ipvs0"},
		"an upgrade with a shared address": {func(s *calicoSite) {
			other := frontendOf("other", 81)
			other.Forwarding, other.SourceRanges = v1alpha1.ForwardTransparent, []string{"10.0.0.0/8"}
			s.vip.Spec.Frontends = []v1alpha1.Frontend{s.frontend, other}
		}, true, ""},
		"a port range after the remedy": {func(s *calicoSite) {
			s.frontend.EndPort = 90
			s.exclude()
		}, false, ""},
		"ServiceProxy in an excluded pool": {func(s *calicoSite) {
			s.pool.Spec.Forwarding = v1alpha1.ForwardServiceProxy
			s.exclude()
		}, false, "bpfExcludeCIDRsFromNAT includes 192.0.2.1"},
		"ServiceProxy with source ranges of the other family": {func(s *calicoSite) {
			s.pool.Spec.Forwarding = v1alpha1.ForwardServiceProxy
			s.frontend = viprequest.Closed(s.frontend, corev1.IPv4Protocol)
		}, false, "would allow all clients"},
		"ServiceProxy with source ranges in the annotation": {func(s *calicoSite) {
			s.pool.Spec.Forwarding = v1alpha1.ForwardServiceProxy
			s.frontend.SourceRanges, s.contribution.HasLegacySourceRanges = []string{"10.0.0.0/8"}, true
		}, false, "Calico cannot forward the Service"},
		"a new Service while the settings are unknown": {func(s *calicoSite) { s.cluster.Calico.IsKnown = false }, true, "ClusterRole fairlead-controller"},
		"an upgrade while the settings are unknown": {func(s *calicoSite) {
			s.vip.Spec.Frontends, s.cluster.Calico.IsKnown = []v1alpha1.Frontend{s.frontend}, false
		}, false, "ClusterRole fairlead-controller"},
	} {
		s := newCalicoSite()
		s.vip.Labels = map[string]string{v1alpha1.LabelManagedBy: v1alpha1.ManagedBy}
		test.change(s)

		for range 2 { // the second call starts from the result of the first
			spec, warnings := Desired(s.contribution, &s.vip, &s.pool, s.cluster)
			s.vip.Spec = spec
			spec.Frontends = slices.DeleteFunc(slices.Clone(spec.Frontends), func(f v1alpha1.Frontend) bool { return !s.contribution.Owns(f) })
			text := strings.Join(warnings, "\n")
			if vipinfo.NeedsLocalAddress(&spec) == test.isUnbound || (text == "") != (test.warning == "") || !strings.Contains(text, test.warning) {
				t.Errorf("%s: frontends %+v with the warnings %q, want unbound %t and %q", name, spec.Frontends, text, test.isUnbound, test.warning)
			}
		}
	}
}
