package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// statusWithConflicts returns the data for "fairlead-lb status", including conflicts with the VIPs of a Kubernetes
// speaker on this host.
func (b *balancer) statusWithConflicts() standalone.Status {
	clusterVIPs, err := setup.ClusterVIPs(context.Background())
	if err != nil {
		b.logger.Error(err, "Cannot read the VIPs of the Kubernetes speaker on this host")
	}
	return b.host.StatusWithTraffic(context.Background(), b.layers.ClosedPorts(b.file.Load().Packets(false))...).WithConflicts(clusterVIPs)
}

// checkNoConflicts returns an error for each VIP whose address is also used in this host's Kubernetes cluster.
func checkNoConflicts(status standalone.Status) error {
	var errs []error
	for _, vip := range status.VIPs {
		if vip.Conflict != "" {
			errs = append(errs, fmt.Errorf("%s: %s", vip.Address, vip.Conflict))
		}
	}
	return errors.Join(errs...)
}
