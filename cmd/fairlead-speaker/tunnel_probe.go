package main

import (
	"github.com/fairlead/fairlead/pkg/datapath/tunnelprobe"
	"github.com/fairlead/fairlead/pkg/election/liveness"
	"github.com/fairlead/fairlead/pkg/speaker"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
)

// newTunnelProber returns the prober of the node's tunnels, and nil for an isolated datapath. peers may be nil.
// agent may be nil until the result runs.
func newTunnelProber(
	config Config, layers *setup.Layers, peers *liveness.Monitor, agent **speaker.Speaker,
) (prober *tunnelprobe.Prober) {
	if config.Host.Isolated() {
		return nil
	}
	settings := tunnelprobe.Config{
		Node: config.Node, Port: config.GossipPort, Disabled: config.NoTunnelProbes,
		ProbePassed: layers.ProbePassed, Route: layers.Host.Way, Send: tunnelprobe.Send,
		Changed: func() {
			(*agent).Notify()
			config.Host.RecordTunnelFailures(prober.Result().TunnelFailures)
		},
		Failed: func() { (*agent).InvalidateKernel() },
	}
	if peers != nil {
		settings.SendMessage = peers.SendNote
	}
	return tunnelprobe.New(settings)
}
