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
	// Ends are the addresses at which the node takes packets in tunnels for its pods.
	Ends []netip.Addr `json:"ends,omitempty"`
	// Closures say for which frontends the trials of the node's tunnels fail.
	Closures model.Closures `json:"closures,omitempty"`
	// Untried4 and Untried6 take the Ends and Closures of a family from the last heartbeat. The kernel
	// unwraps packets without a speaker, so they hold until a trial of the new speaker has a result.
	Untried4, Untried6 bool `json:"-"`
	// Tries says that the speaker takes part in the trials of other nodes.
	Tries bool `json:"tries,omitempty"`
	// Trusting says that the speaker makes no trials of the tunnels to its own node.
	Trusting bool `json:"trusting,omitempty"`
	// Obstacle says why the node takes no packets in tunnels, if a VIP needs it.
	Obstacle string `json:"obstacle,omitempty"`
	// Bypass says why packets to pods of the node do not pass the forward hook.
	Bypass string `json:"bypass,omitempty"`
	// NoRelay says why the node writes no headers of the PROXY protocol.
	NoRelay model.RelayLack `json:"noRelay,omitempty"`
	// Unfit names the VIPs that the node cannot serve, in order. Causes says why, for the first few.
	Unfit  []string         `json:"unfit,omitempty"`
	Causes []model.Withheld `json:"causes,omitempty"`
	// Lack is what the kernel lacks. The node is no candidate for the VIPs that need it.
	Lack model.Lack `json:"lack,omitzero"`
	// ProxyUsesIPVS says that kube-proxy runs in ipvs mode, and Isolated that the datapath has a namespace of its own.
	ProxyUsesIPVS bool `json:"proxyUsesIPVS,omitempty"`
	Isolated      bool `json:"isolated,omitempty"`
	// Unreached names the VIPs whose backends all fail their checks from this node, in order.
	Unreached []string `json:"-"`
	// PodChecks is nil if the node checks no pod for other nodes.
	PodChecks *model.PodChecks `json:"podChecks,omitempty"`
	// SourceIPs are the addresses that pods see if the node masquerades.
	SourceIPs []netip.Addr `json:"sourceIPs,omitempty"`
	// Sessions are the node's BGP sessions.
	Sessions []model.Session `json:"bgp,omitempty"`
	// Withheld are the routes that the node does not announce in its sessions.
	Withheld []model.Withheld `json:"withheld,omitempty"`
	// Occupants are the machines that the node found at addresses of VIPs by BGP.
	Occupants []model.Occupant `json:"occupants,omitempty"`
	// Gateways are the node's default gateways.
	Gateways []netip.Addr `json:"gateways,omitempty"`
	// Version is the release of the speaker. It is empty until the speaker has programmed its node.
	Version string `json:"version,omitempty"`
	// Firewalls names the first chains of the node that drop packets unless a rule accepts them.
	Firewalls []string `json:"firewalls,omitempty"`
	// Blockers names the first VIPs against which a firewall of the node has a rule, each with the chain.
	Blockers []model.Withheld `json:"blockers,omitempty"`
	// SignsPort is the UDP port of the signs of life; 0: none.
	SignsPort int `json:"signsPort,omitempty"`
	// UnheardCount counts the living speakers that send this one no signs of life. Unheard names the first.
	UnheardCount int      `json:"unheardCount,omitempty"`
	Unheard      []string `json:"unheard,omitempty"`
	// DeadNodes names the first dead nodes with backends of the VIPs that this speaker reports.
	DeadNodes []string `json:"deadNodes,omitempty"`
	// Follows says that the speaker follows the Roster. Spare and Resting are its states if it is not called.
	// The election fills in all three.
	Follows bool `json:"follows,omitempty"`
	Spare   bool `json:"spare,omitempty"`
	Resting bool `json:"resting,omitempty"`
	// Gossips says that the speaker is of the first release, and knows no signs of life.
	Gossips bool `json:"-"`
}

// Machine returns the part of a plan.Machine that a speaker tells. kube.Machine adds the rest. Addresses
// and tunnels outlive the speaker, and a node without a speaker holds no VIP.
func (i Info) Machine(alive bool) plan.Machine {
	machine := plan.Machine{Own: i.Addresses, Gateways: i.Gateways, Ends: i.Ends, Closures: i.Closures}
	if alive || i.Resting {
		machine.Spare, machine.Resting, machine.Sessions = i.Spare, i.Resting, model.Established(i.Sessions)
		machine.Interfaces, machine.Unfit, machine.Causes = i.Interfaces, i.Unfit, i.Causes
		machine.Obstacle, machine.Bypass, machine.NoRelay = i.Obstacle, i.Bypass, i.NoRelay
		machine.Lack = i.Lack
	}
	return machine
}

// wireInfo adds the fields that have another form in a heartbeat.
type wireInfo struct {
	Networks map[string][]netip.Prefix `json:"interfaces"`     // by interface
	MACs     map[string]string         `json:"macs,omitempty"` // by interface
	Info
	Signs bool `json:"signsOfLife,omitempty"`
	// Headers says that the speaker knows the PROXY protocol.
	Headers bool `json:"headers,omitempty"`
}

func (i Info) encode() string {
	wire := wireInfo{Networks: map[string][]netip.Prefix{}, MACs: map[string]string{}, Info: i, Signs: !i.Gossips}
	wire.Headers = i.NoRelay != model.RelayUnknown
	for _, item := range i.Interfaces {
		if wire.Networks[item.Name] = item.Prefixes; item.MAC != "" {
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
	info.Interfaces, info.Gossips = []model.Interface{}, !wire.Signs
	if !wire.Headers {
		info.NoRelay = model.RelayUnknown
	}
	for _, name := range slices.Sorted(maps.Keys(wire.Networks)) {
		info.Interfaces = append(info.Interfaces,
			model.Interface{Name: name, Prefixes: wire.Networks[name], MAC: wire.MACs[name]})
	}
	return info, nil
}
