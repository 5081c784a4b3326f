// Package compat defines which settings of a port can be combined. The controller, the planner, the lb.yaml parser and
// the documentation all use its Table. Restrictions that depend on a pool's permissions, on endpoints or on the kernel
// are checked elsewhere.
package compat

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Settings is a bit set of the settings that a port uses.
type Settings uint32

// The settings. When you add one, decide how it combines with each of the others, or TestEachPairIsJudged fails.
const (
	Masquerade Settings = 1 << iota
	Transparent
	DSR // direct server return: forwarding mode Direct or Tunnel
	ServiceProxy
	NodeBackends // backends of kind Nodes or NodePort
	StaticBackends
	SourceHash     // scheduler sh
	OtherScheduler // a scheduler other than mh and sh
	PortRange
	UDP
	Affinity
	Local
	SourceRanges
	ProxyProtocol
	LastResort
	InternalTraffic
	Egress
	Gateway
	ECMP   // several nodes may announce the VIP by BGP
	Shared // the VIP is shared by several namespaces
	ConfigMap
	Isolated
	NodePorts // backends of kind NodePort, which also sets NodeBackends
	All       = 1<<iota - 1
)

// Port is a frontend with its settings.
type Port struct {
	frontend *v1alpha1.Frontend
	settings Settings
}

// Of returns a Port with the settings that the frontend itself specifies. Call the method At on the result to add the
// settings that come from the VIP.
func Of(f *v1alpha1.Frontend) Port {
	kind := cmp.Or(f.Backends, &v1alpha1.Backends{}).Kind
	isOther := func(namespace string) bool { return namespace != f.Service.Namespace }
	return Port{frontend: f}.
		With(Masquerade, f.Forwarding == "" || f.Forwarding == v1alpha1.ForwardMasquerade).
		With(Transparent, f.Forwarding == v1alpha1.ForwardTransparent).
		With(DSR, f.Forwarding == v1alpha1.ForwardDirect || f.Forwarding == v1alpha1.ForwardTunnel).
		With(ServiceProxy, f.Forwarding == v1alpha1.ForwardServiceProxy).
		With(NodeBackends, kind == v1alpha1.BackendNodes || kind == v1alpha1.BackendNodePort).
		With(NodePorts, kind == v1alpha1.BackendNodePort).
		With(StaticBackends, kind == v1alpha1.BackendStatic).
		With(SourceHash, f.Scheduler == "sh").
		With(OtherScheduler, f.Scheduler != "" && f.Scheduler != "mh" && f.Scheduler != "sh").
		With(PortRange, f.IsRange()).
		With(UDP, f.Protocol == corev1.ProtocolUDP).
		With(Affinity, f.AffinitySeconds > 0).
		With(Local, f.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal).
		With(SourceRanges, len(f.ClientRanges()) > 0).
		With(ProxyProtocol, f.NeedsHeader()).
		With(LastResort, f.HealthCheck != nil && len(f.HealthCheck.LastResort) > 0).
		With(InternalTraffic, f.InternalTraffic == v1alpha1.InternalServiceProxy).
		With(Egress, f.Egress != nil).
		With(Shared, f.Share != nil && slices.ContainsFunc(f.Share.Namespaces, isOther)).
		With(ConfigMap, f.ConfigMap != "")
}

// At returns the port with the settings of its VIP added.
func (p Port) At(vip *v1alpha1.VIPSpec) Port {
	limitedToOne := vip.MaxAnnouncers == 1 && p.settings&Local == 0
	oneAnnouncer := p.settings&Egress != 0 || limitedToOne
	return p.With(Gateway, vip.Gateway != "").With(ECMP, vip.ByBGP() && !oneAnnouncer)
}

// With returns the port with the setting added if on is true, and otherwise unchanged.
func (p Port) With(setting Settings, on bool) Port {
	if on {
		p.settings |= setting
	}
	return p
}

// Incompatibility returns the reason why one of the given settings cannot be used on this port, or a zero Finding.
func (p Port) Incompatibility(settings Settings) reason.Finding {
	for i := range Table {
		if rule := &Table[i]; rule.Verdict == Refused && rule.Setting&settings&p.settings != 0 && p.meets(rule) {
			return p.Explain(rule)
		}
	}
	return reason.Finding{}
}

// Rules returns the rules that match the port and have the given verdict.
func (p Port) Rules(verdict Verdict) (rules []*Rule) {
	for i := range Table {
		if rule := &Table[i]; rule.Verdict == verdict && p.meets(rule) {
			rules = append(rules, rule)
		}
	}
	return rules
}

func (p Port) meets(rule *Rule) bool {
	has := p.settings
	hasPair := has&rule.Setting != 0 && has&rule.With != 0
	return hasPair && has&rule.If == rule.If && has&rule.Unless == 0
}

// Explain returns the message that says why a rule applies to the port. If the message has a placeholder, Explain fills
// in the value that causes the conflict, such as the port's scheduler or forwarding mode.
func (p Port) Explain(rule *Rule) reason.Finding {
	switch {
	case !strings.Contains(rule.Why.Sentence+rule.Why.Remedy, "%s"):
		return rule.Why.For()
	case rule.With == ConfigMap:
		return rule.Why.For(p.frontend.Service.Namespace + "/" + p.frontend.Service.Name)
	case rule.With&NodeBackends != 0:
		return rule.Why.For(p.frontend.Backends.Kind)
	case rule.With&OtherScheduler != 0:
		return rule.Why.For(p.frontend.Scheduler)
	}
	return rule.Why.For(p.frontend.Forwarding)
}

// WithoutNotes removes the sentences of the rules with the verdict Noted from a condition's message. In an event, they
// would look like a problem that has occurred.
func WithoutNotes(message string) string {
	for _, rule := range Table {
		if rule.Verdict == Noted {
			message = strings.Replace(message, " "+reason.Sentences(rule.Why.For().String()), "", 1)
		}
	}
	return message
}
