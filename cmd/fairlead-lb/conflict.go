package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// statusWithConflicts answers the command status.
func (b *balancer) statusWithConflicts() standalone.Status {
	clusterVIPs, err := setup.ClusterVIPs(context.Background())
	if err != nil {
		b.logger.Error(err, "Cannot read the VIPs of the Kubernetes speaker on this host")
	}
	return b.host.StatusWithTraffic().WithConflicts(clusterVIPs)
}

// checkNoConflicts returns an error for each VIP that the cluster has, too.
func checkNoConflicts(status standalone.Status) error {
	var errs []error
	for _, vip := range status.VIPs {
		if vip.Conflict != "" {
			errs = append(errs, fmt.Errorf("%s: %s", vip.Address, vip.Conflict))
		}
	}
	return errors.Join(errs...)
}
