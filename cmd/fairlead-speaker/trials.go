package main

import (
	"github.com/fairlead/fairlead/cmd/internal/node"
	"github.com/fairlead/fairlead/pkg/neighbours"
	"github.com/fairlead/fairlead/pkg/speaker"
	"github.com/fairlead/fairlead/pkg/tunnel"
)

// newTrials returns the trials of the node's tunnels, and nil for an isolated datapath. peers may be nil.
// agent may be nil until the result runs.
func newTrials(
	config Config, layers *node.Layers, peers *neighbours.Neighbours, agent **speaker.Speaker,
) (trials *tunnel.Trials) {
	if config.Host.Isolated() {
		return nil
	}
	settings := tunnel.Config{
		Node: config.Node, Port: config.GossipPort, Trusting: config.TrustTunnels,
		Passed: layers.Passed, Way: layers.Host.Way, Send: tunnel.Send,
		Changed: func() {
			(*agent).Notify()
			config.Host.RecordTrials(trials.Result().Closures)
		},
		Failed: func() { (*agent).DoubtKernel() },
	}
	if peers != nil {
		settings.Tell = peers.Tell
	}
	return tunnel.New(settings)
}
