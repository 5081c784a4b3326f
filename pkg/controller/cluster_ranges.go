package controller

import (
	"context"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/kube"
)

// clusterRangesInterval is the time between reads of the cluster's networks, which seldom change.
const clusterRangesInterval = time.Minute

// syncClusterRanges updates the allocator after the networks of the cluster changed.
func (c *Controller) syncClusterRanges(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, reconcileTimeout)
	defer cancel()
	c.nodeCache.waitForBGPPeers(ctx)
	if addresses, err := kube.ReadClusterAddresses(ctx, c.config.Core); err != nil {
		klog.FromContext(ctx).Error(err, "Cannot read the cluster's Service CIDRs and API server addresses, will retry. "+
			"Check that ClusterRole fairlead-controller is from this release")
	} else {
		c.clusterRanges.SetAddresses(addresses)
	}
	c.poolQueue.Add(poolTask{syncNodes: true})
}
