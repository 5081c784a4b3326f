package controller

import (
	"fmt"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/election"
)

// With internalTraffic ServiceProxy the status of a Service has ipMode VIP, and kube-proxy takes the connections
// of pods and nodes. ipMode belongs to the address, so the setting holds for all ports of a Service or for none.

// kubeProxyFacts sums up what the heartbeats of all speakers report about kube-proxy and their placement.
type kubeProxyFacts struct {
	known    bool // some speaker has written a heartbeat
	ipvsMode bool
	isolated bool
}

func (p *kubeProxyFacts) add(info election.Info) {
	p.known = true
	p.ipvsMode = p.ipvsMode || info.ProxyUsesIPVS
	p.isolated = p.isolated || info.Isolated
}

// refusal says why kube-proxy cannot be limited to internal traffic in this cluster, or returns "".
func (p *kubeProxyFacts) refusal() string {
	switch {
	case p == nil || !p.known:
		return "no speaker has started yet"
	case p.ipvsMode:
		return "kube-proxy runs in ipvs mode, and would take the clients outside the cluster, too"
	case p.isolated:
		return "speakers run with --placement=isolated"
	}
	return ""
}

// frontendInternalTrafficRefusal says why kube-proxy cannot take the internal traffic of a frontend, or returns "".
func frontendInternalTrafficRefusal(f v1alpha1.Frontend) string {
	switch {
	case f.IsRange():
		return "kube-proxy knows no port ranges"
	case f.NeedsHeader():
		return "kube-proxy writes no header of the PROXY protocol"
	case f.Backends != nil && f.Backends.Kind != v1alpha1.BackendPods:
		return fmt.Sprintf("the backends are of kind %s, and kube-proxy knows only pods", f.Backends.Kind)
	case f.Forwarding == v1alpha1.ForwardDirect || f.Forwarding == v1alpha1.ForwardTunnel:
		return fmt.Sprintf("kube-proxy would also take the packets that forwarding %s sends to a node", f.Forwarding)
	case len(f.SourceRanges) > 0:
		// In iptables mode its chain KUBE-PROXY-FIREWALL drops each new connection that it has not translated.
		return "the Service has source ranges, for which kube-proxy would drop the clients outside the cluster"
	case f.HealthCheck != nil && len(f.HealthCheck.LastResort) > 0:
		return "kube-proxy would reject the clients of healthCheck.lastResort"
	}
	return ""
}

// isBalancedByFairlead reports whether a frontend belongs to the Service of the binding (not to a ConfigMap), and
// Fairlead rather than kube-proxy balances it.
func (b binding) isBalancedByFairlead(f v1alpha1.Frontend) bool {
	return b.owns(f) && f.ConfigMap == "" && !f.IsDelegated()
}

// internalTrafficRefusal says why kube-proxy cannot take the internal traffic of a requester, or returns "".
func (c *Controller) internalTrafficRefusal(b binding, frontends []v1alpha1.Frontend) string {
	refusal := ""
	for _, f := range frontends {
		if !b.isBalancedByFairlead(f) {
			continue
		}
		if ofFrontend := frontendInternalTrafficRefusal(f); ofFrontend != "" {
			return ofFrontend
		}
		refusal = c.nodes.kubeProxy.Load().refusal()
	}
	return refusal
}

// applyInternalTraffic sets the field internalTraffic in the frontends of a requester. If the pool was
// deleted, a Service keeps what it had.
func (c *Controller) applyInternalTraffic(b binding, frontends, previous []v1alpha1.Frontend, pool *v1alpha1.VIPPool) {
	wanted := slices.ContainsFunc(previous, usesServiceProxyInternally)
	if pool != nil {
		wanted = pool.Spec.InternalTraffic == v1alpha1.InternalServiceProxy
	}
	if !wanted || c.internalTrafficRefusal(b, frontends) != "" {
		return
	}
	for i, f := range frontends {
		if b.isBalancedByFairlead(f) {
			frontends[i].InternalTraffic = v1alpha1.InternalServiceProxy
		}
	}
}

func usesServiceProxyInternally(f v1alpha1.Frontend) bool {
	return f.InternalTraffic == v1alpha1.InternalServiceProxy
}

// internalTrafficNote tells the owner of a Service why the setting of its pool does not apply, or returns "". That
// is no fault: one pool serves Services of all kinds.
func (c *Controller) internalTrafficNote(b binding, vips []*v1alpha1.VIP) string {
	for _, vip := range vips {
		addr, _ := ipam.AddressOf(vip) // an invalid address is in no pool
		pool := c.allocator.PoolOf(addr, vip.Spec.Pool)
		if pool == nil || pool.Spec.InternalTraffic != v1alpha1.InternalServiceProxy {
			continue
		}
		if refusal := c.internalTrafficRefusal(b, vip.Spec.Frontends); refusal != "" {
			return fmt.Sprintf("; pods and nodes connect through Fairlead although VIPPool %q has internalTraffic "+
				"ServiceProxy, because %s", pool.Name, refusal)
		}
	}
	return ""
}
