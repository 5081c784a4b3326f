package speaker

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/model"
)

// reasonInputFirewall is the reason of the event about a firewall that may drop packets for VIPs.
const reasonInputFirewall = "InputFirewall"

// firewalls reports chains of the node's own firewall that may drop packets for VIPs. Packets pass
// the chains before IPVS. Each chain causes one event. A chain that stops dropping packets by
// default and later starts again causes a new event.
type firewalls struct {
	// nil: no chain can drop packets before IPVS
	dropChains func(context.Context) ([]firewall.DropChain, error)
	reported   atomic.Pointer[[]string]

	rulesAgainstVIPs func(context.Context) (map[netip.Addr]string, error) // see Config.BlockedVIPs
	blockedVIPs      atomic.Pointer[[]model.VIPProblem]
}

// publishedChains limits the chains in a heartbeat. A firewall has one for each address family.
const publishedChains = 2

// chains returns the chains of the last report. Any goroutine may call it.
func (f *firewalls) chains() []string {
	if names := f.reported.Load(); names != nil {
		return *names
	}
	return nil
}

// published returns the chains for the heartbeat.
func (f *firewalls) published() []string {
	names := f.chains()
	return names[:min(len(names), publishedChains)]
}

// report makes an event for every new chain, and reports whether the chains have changed.
func (f *firewalls) report(ctx context.Context, node *corev1.Node, recorder Recorder) bool {
	if f.dropChains == nil {
		return false
	}
	chains, err := f.dropChains(ctx)
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot read the firewall chains of this node")
		return false
	}
	before := f.chains()
	var names []string
	for _, chain := range chains {
		name := chain.String()
		names = append(names, name)
		if !slices.Contains(before, name) {
			recorder.Event(node, corev1.EventTypeWarning, reasonInputFirewall, "node "+node.Name+
				": the firewall in "+name+" drops packets that no rule accepts. VIPs on this node answer only "+
				"if a rule accepts their packets: "+chain.AcceptVIPs())
		}
	}
	f.reported.Store(&names)
	return !slices.Equal(before, names)
}
