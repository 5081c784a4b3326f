package main

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"net/url"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/announce/bgp"
	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/announce/pmtu"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/nodeping"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/datapath/tunnelprobe"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/tick"
	"github.com/fairlead/fairlead/pkg/speaker/agent"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
)

// realKernel returns the speaker's access to this node's kernel. The caller adds the PROXY protocol relay.
func realKernel(layers *setup.Layers, node *setup.Node, clients *kube.Clients) agent.Kernel {
	host := layers.SpeakerHost()
	host.Cilium = ciliumReader(clients, node.NewCiliumAgent())
	host.Standalone = &layers.Shared
	host.MissingModule = layers.MissingModule
	host.BlockedVIPs = firewall.BlockedVIPs
	host.ClosedPorts = func(packets []firewall.Packet) ([]firewall.ClosedPort, error) {
		return firewall.ClosedPorts(node.Table, packets)
	}
	host.SourceIP = layers.Host.SourceTo
	host.GatewayTo = layers.Host.GatewayTo
	return agent.Kernel{Clock: election.BootTime, SetAlarm: tick.NewAlarm().Set, Datapath: layers.Kernel, Host: host}
}

// realNetwork returns the speaker's access to the network: ARP and NDP, pings, tunnel probes and BGP.
func realNetwork(layers *setup.Layers, node *setup.Node, logger klog.Logger) agent.Network {
	return agent.Network{
		NewAnnouncer: func(config layer2.Config) datapath.Announcer { return layer2.New(config) },
		ProbeVIPs:    layers.ProbeVIPs,
		ProbeWitness: layers.ProbeWitness,
		Pings:        &agent.Pings{TCP: nodeping.TCP, NeighbourLimit: sysctl.NeighbourLimit},
		Tunnels: &agent.Tunnels{
			ProbePassed: layers.ProbePassed, Route: layers.Host.Way, Send: tunnelprobe.Send, RecordFailures: node.RecordTunnelFailures,
			CalicoUsesIPIP: setup.CalicoUsesIPIP,
		},
		BGP: &agent.BGP{
			NewRouter: func(notify func()) routing.Router { return bgp.New(logger, notify) },
			Routes:    layers.Host, PMTU: pmtu.New(),
		},
	}
}

// ciliumReader returns a function that reads the settings of Cilium, if the node has it.
func ciliumReader(clients *kube.Clients, running *setup.CiliumAgent) func(context.Context) (model.Cilium, error) {
	return func(ctx context.Context) (model.Cilium, error) {
		if !setup.HasCilium() {
			return model.Cilium{}, nil
		}
		configured, err := kube.ReadCilium(ctx, clients.Core)
		if err != nil {
			return model.Cilium{}, err
		}
		return running.Settings(configured), nil
	}
}

// newClients returns two sets of clients, so that heartbeats never queue behind other requests.
func newClients(config kube.ClientConfig) (all, leases *kube.Clients, err error) {
	rest, err := config.RESTConfig()
	if err != nil {
		return nil, nil, err
	}
	rest = kube.RetryWatches(rest)
	all, err = kube.NewClients(rest)
	if err != nil {
		return nil, nil, err
	}
	leases, err = kube.NewLeaseClients(rest)
	return all, leases, err
}

// apiAddress returns the IP address and port at which the speaker reaches the API server. The result is invalid if the
// kubeconfig has a host name instead.
func apiAddress(client kube.ClientConfig) (address netip.AddrPort) {
	config, err := client.RESTConfig()
	if err != nil {
		return address
	}
	if server, err := url.Parse(config.Host); err == nil {
		address, _ = netip.ParseAddrPort(net.JoinHostPort(server.Hostname(), cmp.Or(server.Port(), "443")))
	}
	return address
}
