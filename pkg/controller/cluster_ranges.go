package controller

import (
	"context"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/kube"
)

// serviceCIDRPollInterval is how often the controller reads the Service CIDRs and API server addresses, to exclude them
// from the pools. They seldom change, so a shorter interval only adds requests. A longer interval extends the time in
// which a pool can allocate an address from a new Service CIDR.
const serviceCIDRPollInterval = time.Minute

// syncServiceCIDRsAndAPIServerIPs reads the Service CIDRs and API server addresses, and queues the task that excludes
// them from the pools.
func (c *Controller) syncServiceCIDRsAndAPIServerIPs(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	c.nodeNetworkCache.waitForBGPPeerCacheSync(ctx)
	if addresses, err := kube.ReadClusterAddresses(ctx, c.config.Core); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot read the cluster's Service CIDRs and API server addresses, will retry. "+
			"Check that ClusterRole fairlead-controller is from this release")
	} else {
		c.clusterInternalIPRanges.SetAddresses(addresses)
	}
	c.poolQueue.Add(poolQueueItem{syncNodeAddresses: true})
}
