package cluster

import (
	"context"

	"github.com/fairlead/fairlead/e2e/lab/wire"
)

// Member is a node's part of the control plane, in a lab with --control-planes: an API server and an etcd member.
type Member struct {
	Node string `json:"node"`
	// Host is the host on which both run.
	Host string `json:"host"`
	// Off is true while the node is powered off.
	Off bool `json:"off,omitempty"`
	// Leader is true if the etcd member leads.
	Leader bool `json:"leader,omitempty"`
	// Endpoint is true if the API server was an endpoint of the Service kubernetes when the lab last read it.
	Endpoint bool `json:"endpoint,omitempty"`
	// Clients counts the connections to the API server through this Service, by node or controller.
	Clients map[string]int `json:"clients,omitempty"`
}

// Members lists the nodes' parts of the control plane. A lab without --control-planes has none.
func (l *Lab) Members(ctx context.Context) ([]Member, error) {
	var members []Member
	return members, wire.Call(ctx, l.dial, "members", nil, &members)
}
