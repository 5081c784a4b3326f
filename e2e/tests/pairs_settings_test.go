package tests

import (
	"fmt"
	"net/netip"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/compat"
)

// The ports of TestAnyTwoSettingsWorkTogether. All servers listen on pairPort and pairRangeEnd.
const pairPort, pairHostPort, pairRangeEnd = 9000, 9001, 9101

// needOtherLab are the settings that need another lab: a second network, pods that no other Service selects, routers, or other speakers.
const needOtherLab = compat.Gateway | compat.Egress | compat.ECMP | compat.Isolated

// untestedPairs are the other pairs that no Service of the test has.
var untestedPairs = []compat.Settings{
	compat.NodePorts | compat.DSR, compat.NodePorts | compat.Transparent, // the plan masquerades these
	compat.PortRange | compat.DSR,                // needs a server outside the cluster that has the VIP
	compat.InternalTraffic | compat.ServiceProxy, // the service proxy has all traffic anyway
	compat.Shared | compat.ConfigMap,             // a line shares its address without the annotations
}

// settingChoice is one way to turn a setting of package compat on.
type settingChoice struct {
	name     string
	settings compat.Settings
	// field is the same for choices that exclude each other. incompatible has further settings that the choice cannot have.
	field        string
	incompatible compat.Settings
	// masksFaults says that some clients or backends get no packets, so a fault of another pair could stay unseen.
	masksFaults bool
	apply       func(*pairSite)
}

func forwardingChoice(forwarding v1alpha1.Forwarding, settings compat.Settings) *settingChoice {
	return &settingChoice{name: string(forwarding), settings: settings, field: "forwarding", apply: func(p *pairSite) { p.pool.Forwarding = forwarding }}
}

var forwardingChoices = []*settingChoice{
	forwardingChoice(v1alpha1.ForwardMasquerade, compat.Masquerade),
	forwardingChoice(v1alpha1.ForwardTransparent, compat.Transparent),
	forwardingChoice(v1alpha1.ForwardDirect, compat.DSR),
	forwardingChoice(v1alpha1.ForwardTunnel, compat.DSR),
	forwardingChoice(v1alpha1.ForwardServiceProxy, compat.ServiceProxy),
}

var backendChoices = []*settingChoice{
	{name: "Pods", field: "backends", incompatible: compat.DSR, apply: func(*pairSite) {}},
	{name: "NodePort", field: "backends", settings: compat.NodeBackends | compat.NodePorts, incompatible: compat.DSR | compat.Transparent,
		apply: func(p *pairSite) { p.pool.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendNodePort} }},
	{name: "Nodes", field: "backends", settings: compat.NodeBackends, apply: func(p *pairSite) {
		p.pool.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendNodes, Port: pairPort}
		p.servers = everyNode
	}},
	{name: "hostPort", field: "backends", settings: compat.NodeBackends, apply: func(p *pairSite) {
		p.pool.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendNodes, Port: pairHostPort}
		p.port = pairHostPort
	}},
	{name: "Static hostPort", field: "backends", settings: compat.StaticBackends, incompatible: compat.PortRange, apply: func(p *pairSite) {
		p.listBackends(everyNode...)
		p.port = pairHostPort
	}},
	{name: "Static outside", field: "backends", settings: compat.StaticBackends, incompatible: compat.DSR, apply: func(p *pairSite) {
		p.listBackends("client")
		p.servers = []string{"client"}
	}},
}

// furtherChoices begins with those that hide faults. Each Service has UDP.
var furtherChoices = []*settingChoice{
	{name: "source ranges", settings: compat.SourceRanges, masksFaults: true, apply: func(p *pairSite) {
		only := func(addr netip.Addr) string { return netip.PrefixFrom(addr, addr.BitLen()).String() }
		p.service.Spec.LoadBalancerSourceRanges = model.Map(p.addressesOf(admittedClient), only)
	}},
	{name: "affinity", settings: compat.Affinity, masksFaults: true,
		apply: func(p *pairSite) { p.service.Spec.SessionAffinity = corev1.ServiceAffinityClientIP }},
	{name: "Local", settings: compat.Local, masksFaults: true,
		apply: func(p *pairSite) { p.service.Spec.ExternalTrafficPolicy = corev1.ServiceExternalTrafficPolicyLocal }},
	{name: "PROXY protocol", settings: compat.ProxyProtocol, masksFaults: true, apply: func(p *pairSite) { p.pool.ProxyProtocol = "v2" }},
	{name: "sh", field: "scheduler", settings: compat.SourceHash, masksFaults: true, apply: func(p *pairSite) { p.pool.Scheduler = "sh" }},
	{name: "rr", field: "scheduler", settings: compat.OtherScheduler, apply: func(p *pairSite) { p.pool.Scheduler = "rr" }},
	{name: "internalTraffic", settings: compat.InternalTraffic, incompatible: compat.ServiceProxy,
		apply: func(p *pairSite) { p.pool.InternalTraffic = v1alpha1.InternalServiceProxy }},
	{name: "port range", settings: compat.PortRange, apply: func(p *pairSite) {
		p.service.Annotations[viprequest.AnnotationPortRanges] = fmt.Sprintf("%d-%d/TCP,%[1]d-%[2]d/UDP", pairRangeEnd-1, pairRangeEnd)
	}},
	{name: "lastResort", settings: compat.LastResort, apply: func(p *pairSite) {
		withPort := func(addr netip.Addr) string { return netip.AddrPortFrom(addr, pairPort).String() }
		p.pool.HealthCheck = &v1alpha1.HealthCheck{
			Type: v1alpha1.CheckTCP, IntervalSeconds: 10, LastResort: model.Map(p.addressesOf("far"), withPort),
		}
	}},
	{name: "shared", settings: compat.Shared, incompatible: compat.ConfigMap, apply: func(p *pairSite) {
		p.service.Annotations[viprequest.AnnotationShareKey] = p.service.Name
		p.service.Annotations[viprequest.AnnotationShareNamespaces] = "*"
	}},
	// The Service keeps its type, which source ranges need, and gets no address by it.
	{name: "ConfigMap", settings: compat.ConfigMap, apply: func(p *pairSite) { p.service.Spec.LoadBalancerClass = new("example.com/none") }},
}

func (p *pairSite) listBackends(hosts ...string) {
	p.pool.Backends = &v1alpha1.Backends{Kind: v1alpha1.BackendStatic}
	for _, host := range hosts {
		p.pool.Backends.Addresses = append(p.pool.Backends.Addresses, model.Map(p.addressesOf(host), netip.Addr.String)...)
	}
}
