package speaker

import (
	"cmp"
	"context"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

// pluginTimeout limits how long a speaker waits for the settings of the network plugin.
const pluginTimeout = 2 * time.Second

// readNetworkPlugin finds out whether the network plugin sends packets of pods past netfilter. If that is
// unknown, the last result counts.
func (s *Speaker) readNetworkPlugin(ctx context.Context) {
	if s.config.Cilium == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, pluginTimeout)
	defer cancel()
	settings, err := s.config.Cilium(ctx)
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot find out whether pods can see their clients")
		return
	}
	s.ciliumSettings.Store(&settings)
}

// cilium returns the last result of readNetworkPlugin.
func (s *Speaker) cilium() model.Cilium { return *cmp.Or(s.ciliumSettings.Load(), &model.Cilium{}) }
