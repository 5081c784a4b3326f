package main

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/flannel-io/flannel/pkg/backend"
	_ "github.com/flannel-io/flannel/pkg/backend/vxlan" // registers itself
	"github.com/flannel-io/flannel/pkg/ipmatch"
	"github.com/flannel-io/flannel/pkg/subnet"
	"github.com/flannel-io/flannel/pkg/subnet/kube"
	"github.com/flannel-io/flannel/pkg/trafficmngr/iptables"
	"golang.org/x/sync/errgroup"
)

// The defaults of flannel's own program.
const (
	annotationPrefix = "flannel.alpha.coreos.com"
	subnetFile       = "/run/flannel/subnet.env"
)

// resyncSeconds is the pause between checks of flannel's rules. It is the value of K3s.
const resyncSeconds = 60

// startFlannel connects the node to the pods of other nodes, and masquerades what leaves the
// cluster. It returns when the subnet file is written.
func startFlannel(ctx context.Context, group *errgroup.Group, kubeconfig, netConf string) error {
	subnets, err := kube.NewSubnetManager(ctx, "", kubeconfig, annotationPrefix, netConf, false)
	if err != nil {
		return fmt.Errorf("watch the nodes: %w", err)
	}
	config, err := subnets.GetNetworkConfig(ctx)
	if err != nil {
		return fmt.Errorf("read %s: %w", netConf, err)
	}
	network, err := register(ctx, subnets, config)
	if err != nil {
		return err
	}
	own, rules := network.Lease(), &iptables.IPTablesManager{}
	if err := rules.Init(ctx); err != nil {
		return fmt.Errorf("prepare iptables: %w", err)
	}
	// The networks of a lab never change, so the previous ones are today's.
	if err := rules.SetupAndEnsureMasqRules(ctx, config.Network, own.Subnet, config.Network,
		config.IPv6Network, own.IPv6Subnet, config.IPv6Network, own, resyncSeconds, false); err != nil {
		return fmt.Errorf("masquerade: %w", err)
	}
	rules.SetupAndEnsureForwardRules(ctx, config.Network, config.IPv6Network, resyncSeconds)
	group.Go(func() error {
		network.Run(ctx)
		return errors.New("flannel has ended")
	})
	return subnets.HandleSubnetFile(subnetFile, config, true, own.Subnet, own.IPv6Subnet, network.MTU())
}

// register creates the tunnel devices. As by default in flannel, the tunnels begin at the first
// address of the interface with the default route.
func register(ctx context.Context, subnets subnet.Manager, config *subnet.Config) (backend.Network, error) {
	families, err := ipmatch.GetIPFamily(config.EnableIPv4, config.EnableIPv6)
	if err != nil {
		return nil, err
	}
	uplink, err := ipmatch.LookupExtIface("", "", "", families, ipmatch.PublicIPOpts{})
	if err != nil {
		return nil, fmt.Errorf("find the node's interface: %w", err)
	}
	tunnels, err := backend.NewManager(ctx, subnets, uplink).GetBackend(config.BackendType)
	if err != nil {
		return nil, err
	}
	return tunnels.RegisterNetwork(ctx, new(sync.WaitGroup), config)
}
