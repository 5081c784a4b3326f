package speaker

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/speaker/problems"
)

// ciliumSettingsTimeout limits how long a speaker waits for the settings of the network plugin.
const ciliumSettingsTimeout = 2 * time.Second

// hostFacts caches facts about the node that are slow to read and that cannot be watched. The speaker reads them at
// startup, and then about every resyncPeriod. Any goroutine may read the last results.
type hostFacts struct {
	config         Host
	problems       *problems.List
	ciliumSettings atomic.Pointer[model.Cilium]
	missingModule  atomic.Pointer[model.MissingModule]
}

func (h *hostFacts) refresh(ctx context.Context) {
	h.readCiliumSettings(ctx)
	h.readMissingModule()
}

// readCiliumSettings reads the settings of Cilium, which tell whether the packets of pods bypass netfilter. After an
// error it keeps the last result.
func (h *hostFacts) readCiliumSettings(ctx context.Context) {
	if h.config.Cilium == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ciliumSettingsTimeout)
	defer cancel()
	settings, err := h.config.Cilium(ctx)
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot determine whether the network plugin supports preserving client IPs")
		return
	}
	h.ciliumSettings.Store(&settings)
	if settings.Unread {
		h.problems.Set("cilium", reason.Problem{Finding: reason.CiliumUnread.For()})
	} else {
		h.problems.Clear("cilium")
	}
}

// lastCiliumSettings returns the last result of readCiliumSettings.
func (h *hostFacts) lastCiliumSettings() model.Cilium {
	return *cmp.Or(h.ciliumSettings.Load(), &model.Cilium{})
}

// readMissingModule checks again which kernel module is missing, because someone may have loaded it since the last call.
func (h *hostFacts) readMissingModule() {
	if h.config.MissingModule != nil {
		h.missingModule.Store(new(h.config.MissingModule()))
	}
}

// lastMissingModule returns the last result of readMissingModule.
func (h *hostFacts) lastMissingModule() model.MissingModule {
	if missing := h.missingModule.Load(); missing != nil {
		return *missing
	}
	return model.MissingModule{}
}
