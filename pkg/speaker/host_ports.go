package speaker

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model"
)

// reasonHostPort is the reason of the events of warnAboutHostPorts.
const reasonHostPort = "HostPort"

// warnAboutHostPorts emits an event for each frontend of the service proxy that this node serves, if the hostPort of a pod
// intercepts its packets and there is no NodePort to redirect them to.
func (r *reporter) warnAboutHostPorts(outcome datapath.Outcome) {
	blocked := map[model.Frontend]bool{}
	for _, d := range outcome.Table.HostPortRedirects {
		if d.NodePort != 0 || len(d.HostPortPods) == 0 {
			continue
		}
		if !model.Binds(outcome.Bound, d.Addr) && !slices.Contains(outcome.Routed, d.Addr) {
			continue
		}
		blocked[d.Frontend] = true
		if vip := r.config.Cluster.VIP(viprequest.VIPName(d.Addr)); vip != nil && !r.warnedHostPorts[d.Frontend] {
			r.config.Recorder.Event(vip, corev1.EventTypeWarning, reasonHostPort, fmt.Sprintf(
				"on node %s, a pod's hostPort redirects port %d/%s on all of the node's addresses to %s, so connections to this VIP are dropped. "+
					"Set spec.allocateLoadBalancerNodePorts of the Service to true, or set the pool's spec.forwarding and spec.internalTraffic to a "+
					"value other than ServiceProxy", r.config.Node, d.Port, d.Proto, d.HostPortPods[0]))
		}
	}
	r.warnedHostPorts = blocked
}
