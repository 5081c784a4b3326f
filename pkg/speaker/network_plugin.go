package speaker

import (
	"context"
	"time"

	"k8s.io/klog/v2"
)

// pluginTimeout limits how long a speaker waits for the settings of the network plugin.
const pluginTimeout = 2 * time.Second

// readNetworkPlugin finds out whether the network plugin sends packets of pods past netfilter. If that is
// unknown, the last result counts.
func (s *Speaker) readNetworkPlugin(ctx context.Context) {
	if s.config.SkipsNetfilter == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, pluginTimeout)
	defer cancel()
	skips, err := s.config.SkipsNetfilter(ctx)
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot find out whether pods can see their clients")
		return
	}
	s.skipsNetfilter.Store(skips)
}
