package election

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// Info describes a speaker's node to the peers, as JSON in an annotation of the heartbeat. Each change
// costs a write, and an event for all speakers. Older speakers leave out what they do not know.
type Info struct {
	// Interfaces that can carry VIPs.
	Interfaces []model.Interface `json:"-"`
	// Addresses are the node's own addresses, in order.
	Addresses []netip.Addr `json:"addresses,omitempty"`
	// TunnelEndpoints are the addresses at which the node takes packets in tunnels for its pods.
	TunnelEndpoints []netip.Addr `json:"ends,omitempty"`
	// TunnelFailures say for which frontends the trials of the node's tunnels fail.
	TunnelFailures model.TunnelFailures `json:"closures,omitempty"`
	// Unprobed4 and Unprobed6 take the TunnelEndpoints and TunnelFailures of a family from the last heartbeat. The kernel
	// unwraps packets without a speaker, so they hold until a trial of the new speaker has a result.
	Unprobed4, Unprobed6 bool `json:"-"`
	// ProbesTunnels says that the speaker takes part in the trials of other nodes.
	ProbesTunnels bool `json:"tries,omitempty"`
	// SkipsTunnelProbes says that the speaker makes no trials of the tunnels to its own node.
	SkipsTunnelProbes bool `json:"trusting,omitempty"`
	// TunnelError says why the node takes no packets in tunnels, if a VIP needs it.
	TunnelError string `json:"obstacle,omitempty"`
	// PolicyBypass says why packets to pods of the node do not pass the forward hook.
	PolicyBypass string `json:"bypass,omitempty"`
	// NoRelay says why the node writes no headers of the PROXY protocol.
	NoRelay model.RelayProblem `json:"noRelay,omitempty"`
	// FailedVIPs names the VIPs that the node cannot serve, in order. FailureCauses says why, for the first few.
	FailedVIPs    []string           `json:"unfit,omitempty"`
	FailureCauses []model.VIPProblem `json:"causes,omitempty"`
	// MissingModule is what the kernel lacks. The node is no candidate for the VIPs that need it.
	MissingModule model.MissingModule `json:"lack,omitzero"`
	// ProxyUsesIPVS says that kube-proxy runs in ipvs mode, and Isolated that the datapath has a namespace of its own.
	ProxyUsesIPVS bool `json:"proxyUsesIPVS,omitempty"`
	Isolated      bool `json:"isolated,omitempty"`
	// BackendsUnreachable names the VIPs whose backends all fail their checks from this node, in order.
	BackendsUnreachable []string `json:"-"`
	// PodChecks is nil if the node checks no pod for other nodes.
	PodChecks *model.PodChecks `json:"podChecks,omitempty"`
	// SourceIPs are the addresses that pods see if the node masquerades.
	SourceIPs []netip.Addr `json:"sourceIPs,omitempty"`
	// Sessions are the node's BGP sessions.
	Sessions []model.BGPSession `json:"bgp,omitempty"`
	// WithheldRoutes are the routes that the node does not announce in its sessions.
	WithheldRoutes []model.VIPProblem `json:"withheld,omitempty"`
	// AddressConflicts are the machines that the node found at addresses of VIPs by BGP.
	AddressConflicts []model.AddressConflict `json:"occupants,omitempty"`
	// Gateways are the node's default gateways.
	Gateways []netip.Addr `json:"gateways,omitempty"`
	// Version is the release of the speaker. It is empty until the speaker has programmed its node.
	Version string `json:"version,omitempty"`
	// Firewalls names the first chains of the node that drop packets unless a rule accepts them.
	Firewalls []string `json:"firewalls,omitempty"`
	// BlockedVIPs names the first VIPs against which a firewall of the node has a rule, each with the chain.
	BlockedVIPs []model.VIPProblem `json:"blockers,omitempty"`
	// LivenessPort is the UDP port of the signs of life; 0: none.
	LivenessPort int `json:"signsPort,omitempty"`
	// UnheardCount counts the living speakers that send this one no signs of life. Unheard names the first.
	UnheardCount int      `json:"unheardCount,omitempty"`
	Unheard      []string `json:"unheard,omitempty"`
	// DeadNodes names the first dead nodes with backends of the VIPs that this speaker reports.
	DeadNodes []string `json:"deadNodes,omitempty"`
	// FollowsRoster says that the speaker follows the Roster. Spare and Resting are its states if it is not called.
	// The election fills in all three.
	FollowsRoster bool `json:"follows,omitempty"`
	Spare         bool `json:"spare,omitempty"`
	Resting       bool `json:"resting,omitempty"`
	// Gossips says that the speaker is of the first release, and knows no signs of life.
	Gossips bool `json:"-"`
}

// NodeInfo returns the part of a plan.NodeInfo that a speaker tells. kube.NodeInfo adds the rest. Addresses
// and tunnels outlive the speaker, and a node without a speaker holds no VIP.
func (i Info) NodeInfo(alive bool) plan.NodeInfo {
	machine := plan.NodeInfo{Own: i.Addresses, Gateways: i.Gateways, TunnelEndpoints: i.TunnelEndpoints, TunnelFailures: i.TunnelFailures}
	if alive || i.Resting {
		machine.Spare, machine.Resting, machine.Sessions = i.Spare, i.Resting, model.Established(i.Sessions)
		machine.Interfaces, machine.FailedVIPs, machine.FailureCauses = i.Interfaces, i.FailedVIPs, i.FailureCauses
		machine.TunnelError, machine.PolicyBypass, machine.NoRelay = i.TunnelError, i.PolicyBypass, i.NoRelay
		machine.MissingModule = i.MissingModule
	}
	return machine
}

// wireInfo adds the fields that have another form in a heartbeat.
type wireInfo struct {
	Networks map[string][]netip.Prefix `json:"interfaces"`     // by interface
	MACs     map[string]string         `json:"macs,omitempty"` // by interface
	Info
	Liveness bool `json:"signsOfLife,omitempty"`
	// ProxyProtocol says that the speaker knows the PROXY protocol.
	ProxyProtocol bool `json:"headers,omitempty"`
}

func (i Info) encode() string {
	wire := wireInfo{Networks: map[string][]netip.Prefix{}, MACs: map[string]string{}, Info: i, Liveness: !i.Gossips}
	wire.ProxyProtocol = i.NoRelay != model.RelayUnknown
	for _, item := range i.Interfaces {
		wire.Networks[item.Name] = item.Prefixes
		if item.MAC != "" {
			wire.MACs[item.Name] = item.MAC
		}
	}
	text, err := json.Marshal(wire)
	if err != nil {
		return "{}" // strings and prefixes always have a JSON form
	}
	return string(text)
}

func decodeInfo(text string) (Info, error) {
	var wire wireInfo
	if err := json.Unmarshal([]byte(text), &wire); err != nil {
		return Info{}, fmt.Errorf("read annotation %s: %w", annotationSpeaker, err)
	}
	info := wire.Info
	info.Interfaces, info.Gossips = []model.Interface{}, !wire.Liveness
	if !wire.ProxyProtocol {
		info.NoRelay = model.RelayUnknown
	}
	for _, name := range slices.Sorted(maps.Keys(wire.Networks)) {
		info.Interfaces = append(info.Interfaces,
			model.Interface{Name: name, Prefixes: wire.Networks[name], MAC: wire.MACs[name]})
	}
	return info, nil
}
