// Package probe tries the way of a client to the backends of a Service, for kubectl fairlead test and
// fairlead-lb test. A Node tries its part of the way, Call tries the VIP from the caller's machine, and
// Judge makes steps of what they saw.
//
// A Node connects only to backends and delegated frontends in its own plan, and changes nothing. The package does not promise that
// other clients than the caller reach a VIP.
package probe

import (
	"fmt"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// Topic is the topic of the NodeQuery that has a Question, and gets Findings.
const Topic = "Test"

// Question selects frontends. It names nothing to which a node would connect.
type Question struct {
	// Service is "namespace/name", and VIP the name of a VIP. An empty one selects all.
	Service string `json:"service,omitempty"`
	VIP     string `json:"vip,omitempty"`
	// Callers are the caller's addresses. The node compares them with the rules of its firewalls.
	Callers []netip.Addr `json:"callers,omitempty"`
	// Standby makes a node try the backends of VIPs that another node holds.
	Standby bool `json:"standby,omitempty"`
}

// Frontends returns the selected frontends of a VIP, and whether the VIP is selected.
func (q Question) Frontends(vip *v1alpha1.VIP) (frontends []*v1alpha1.Frontend, selected bool) {
	if q.VIP != "" && q.VIP != vip.Name {
		return nil, false
	}
	for i := range vip.Spec.Frontends {
		if f := &vip.Spec.Frontends[i]; q.Service == "" || q.Service == ServiceOf(f) {
			frontends = append(frontends, f)
		}
	}
	return frontends, q.Service == "" || len(frontends) > 0
}

// ServiceOf returns "namespace/name" of a frontend's Service.
func ServiceOf(f *v1alpha1.Frontend) string { return f.Service.Namespace + "/" + f.Service.Name }

func portOf(f *v1alpha1.Frontend) string { return fmt.Sprintf("%d/%s", f.Port, f.Protocol) }

func keyOf(addr netip.Addr, f *v1alpha1.Frontend) model.Frontend {
	return model.Frontend{Addr: addr, Port: uint16(f.Port), Proto: model.Protocol(f.Protocol)}
}

func addressOf(vip *v1alpha1.VIP) netip.Addr {
	addr, _ := netip.ParseAddr(vip.Spec.Address) // the API server has checked it
	return addr
}

// Findings are what one node saw. Plugins and speakers of different releases exchange them: only add fields.
type Findings struct {
	VIPs map[string]*VIPFindings `json:"vips"`
}

// VIPFindings are what a node saw of one VIP.
type VIPFindings struct {
	// Serves says that the node holds the VIP, or takes its packets from routers.
	Serves bool `json:"serves,omitempty"`
	// Interface is where the node has the VIP or would have it. Network is the interface's network with the VIP.
	Interface string       `json:"interface,omitempty"`
	Network   netip.Prefix `json:"network,omitzero"`
	// Asked says that the node asked for the VIP by ARP or NDP. MAC has answered.
	Asked bool   `json:"asked,omitempty"`
	MAC   string `json:"mac,omitempty"`
	// Routers were sent the route by this node. Those in Lacking said by ICMP that they have none.
	Routers      []string `json:"routers,omitempty"`
	Lacking      []string `json:"lacking,omitempty"`
	RouteProblem string   `json:"routeProblem,omitempty"`
	// Unrouted is a gateway that said by ICMP that it has no route, for a VIP outside the networks of its link.
	Unrouted string `json:"unrouted,omitempty"`
	// Ports has the frontends by "port/protocol".
	Ports map[string]*PortFindings `json:"ports,omitempty"`
}

// PortFindings are what a node saw of one frontend.
type PortFindings struct {
	Firewall Firewall `json:"firewall"`
	// Answers names a chain that drops answers of the backends.
	Answers Firewall `json:"answers,omitzero"`
	// Unplanned says why the node's plan lacks the frontend, and Missing what the kernel lacks of the plan.
	Unplanned string `json:"unplanned,omitempty"`
	Missing   string `json:"missing,omitempty"`
	// NoRelay says why the node lacks the relay that the VIP needs.
	NoRelay model.RelayLack `json:"noRelay,omitempty"`
	// Active counts the backends that get connections in the kernel.
	Active int `json:"active,omitempty"`
	// Proxy is the node's own connection to the frontend, if the service proxy balances it.
	Proxy *Backend `json:"proxy,omitempty"`
	// Remarks say where the forwarding differs from the settings of the Service.
	Remarks  []string  `json:"remarks,omitempty"`
	Backends []Backend `json:"backends,omitempty"`
}

// Firewall tells what the firewalls of a node do with the first packet of a client.
type Firewall struct {
	// Unread says why the rules could not be read.
	Unread string `json:"unread,omitempty"`
	// Chain drops the packets of the clients in Dropped. Without any, it may drop packets. Remedy opens it.
	Chain   string       `json:"chain,omitempty"`
	Remedy  string       `json:"remedy,omitempty"`
	Dropped []netip.Addr `json:"dropped,omitempty"`
	// Selective says that the chain admits some clients to this frontend on purpose.
	Selective bool `json:"selective,omitempty"`
}

// Outcome is the result of a connection.
type Outcome string

// The outcomes.
const (
	NotTried  Outcome = ""
	Answered  Outcome = "answered"
	Refused   Outcome = "refused"
	Unreached Outcome = "unreached" // silence, or an ICMP error
	Unhealthy Outcome = "unhealthy" // the health check fails
)

// Backend is the try of one backend from one node.
type Backend struct {
	Addr    netip.AddrPort `json:"addr"`
	Outcome Outcome        `json:"outcome,omitempty"`
	// Detail says what went wrong, or why the backend was not tried.
	Detail string `json:"detail,omitempty"`
	// Out says that the backend gets no new connections.
	Out bool `json:"out,omitempty"`
	// DeadNode names the node of the backend if it does not answer pings.
	DeadNode string `json:"deadNode,omitempty"`
	// HasVIP says that packets of clients reach the backend with the VIP as destination, and Tunnel that they
	// travel in a tunnel.
	HasVIP bool `json:"hasVIP,omitempty"`
	Tunnel bool `json:"tunnel,omitempty"`
}
