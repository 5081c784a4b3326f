package speaker

import (
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model"
)

// reasonHostPort is the reason of the event that is emitted when a pod's hostPort intercepts the traffic of a VIP.
const reasonHostPort = "HostPort"

// warnAboutHostPortConflicts emits an event for each VIP port whose connections are dropped because of a pod's
// hostPort. That happens if all of these are true:
//   - This node serves the VIP, and leaves the forwarding of the port to the service proxy, such as kube-proxy.
//   - The hostPort of a pod intercepts the packets for the port.
//   - The Service has no NodePort to which the packets could be redirected.
func (r *vipStatusReporter) warnAboutHostPortConflicts(outcome datapath.Outcome) {
	blocked := map[model.Frontend]bool{}
	for _, d := range outcome.Table.HostPortRedirects {
		if d.NodePort != 0 || len(d.HostPortPods) == 0 {
			continue
		}
		if !model.Binds(outcome.Bound, d.Addr) && !slices.Contains(outcome.Routed, d.Addr) {
			continue
		}
		blocked[d.Frontend] = true
		if vip := r.config.Cluster.VIP(viprequest.VIPName(d.Addr)); vip != nil && !r.frontendsWarnedAboutHostPort[d.Frontend] {
			r.config.Recorder.Event(vip, corev1.EventTypeWarning, reasonHostPort, fmt.Sprintf(
				"on node %s, a pod's hostPort redirects port %d/%s on all of the node's addresses to %s, so connections to this VIP are dropped. "+
					"Set spec.allocateLoadBalancerNodePorts of the Service to true, or set the pool's spec.forwarding and spec.internalTraffic to a "+
					"value other than ServiceProxy", r.config.Node, d.Port, d.Proto, d.HostPortPods[0]))
		}
	}
	r.frontendsWarnedAboutHostPort = blocked
}
