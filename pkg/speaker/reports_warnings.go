package speaker

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// This file has the events and problems that warn of other programs on the node that interfere with a VIP.

// warnAboutOtherPrograms emits the warnings that are checked in each reconcile.
func (r *reports) warnAboutOtherPrograms(p *pass) {
	r.warnAboutHostPortConflicts(p.outcome)
	r.warnIfCalicoMayUseVIPAsNodeIP(p.outcome, r.view.network.interfacesWithCarrier)

	if vip := p.outcome.ListedVIP; vip.IsValid() {
		r.problems.Set("microk8s", reason.Problem{Finding: reason.MicroK8sRestarts.For(vip)})
	} else {
		r.problems.Clear("microk8s")
	}
}

// warnAboutBoundVIPs emits the warnings that are checked only when the bound VIPs may have changed.
func (r *reports) warnAboutBoundVIPs(p *pass) {
	if p.boundMayDiffer {
		r.warnIfVIPMayBeUsedAsNodeIP(p.outcome.Bound, r.view.network.interfacesWithCarrier)
	}
}

// reasonHostPort is the reason of the event that is emitted when a pod's hostPort intercepts the traffic of a VIP.
const reasonHostPort = "HostPort"

// warnAboutHostPortConflicts emits an event for each VIP port whose connections are dropped because of a pod's
// hostPort. That happens if all of these are true:
//   - This node serves the VIP, and leaves the forwarding of the port to the service proxy, such as kube-proxy.
//   - The hostPort of a pod intercepts the packets for the port.
//   - The Service has no NodePort to which the packets could be redirected.
func (r *reports) warnAboutHostPortConflicts(outcome datapath.Outcome) {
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

// warnIfVIPMayBeUsedAsNodeIP emits an event if the kubelet or Calico could mistake a VIP for the node's address. A
// kubelet without --node-ip uses the newest address of the loopback interface if the interface with the default route
// has no address. That address may be a VIP, because the speaker adds IPv6 VIPs to the loopback interface.
func (r *reports) warnIfVIPMayBeUsedAsNodeIP(bound []model.Binding, interfaces []model.Interface) {
	if r.config.Isolated {
		// The VIPs are in a separate network namespace, where the kubelet and Calico cannot see them.
		return
	}

	mistaken := vipThatKubeletMayUseAsNodeIP(bound, utilnet.ResolveBindAddress)
	message := fmt.Sprintf("kubelet and kubeadm on node %s may mistake this VIP for the node's own address. "+
		"Start kubelet with --node-ip, and set advertiseAddress for kubeadm", r.config.Node)
	if alone := vipThatCalicoMayUseAsNodeIP(bound, interfaces); !mistaken.IsValid() && alone.Addr.IsValid() {
		mistaken = alone.Addr
		message = fmt.Sprintf("Calico on node %s may mistake this VIP for the node's own address, because interface %s has no IPv4 subnet. "+
			"Add an address to the interface, or set Calico's IP_AUTODETECTION_METHOD=kubernetes-internal-ip", r.config.Node, alone.Interface)
	}

	if mistaken == r.lastVIPMistakenForNodeIP {
		return
	}
	r.lastVIPMistakenForNodeIP = mistaken
	if vip := r.config.Cluster.VIP(viprequest.VIPName(mistaken)); mistaken.IsValid() && vip != nil {
		r.config.Recorder.Event(vip, corev1.EventTypeWarning, v1alpha1.VIPReasonMistaken, message)
	}
}

// warnIfCalicoMayUseVIPAsNodeIP emits a single event if Calico could mistake a VIP on a dummy device for the node's
// address. With the IP autodetection method "cidr", Calico searches every device for a matching address, starting with
// the newest device.
func (r *reports) warnIfCalicoMayUseVIPAsNodeIP(outcome datapath.Outcome, interfaces []model.Interface) {
	if r.warnedAboutCalicoNodeIP || !slices.ContainsFunc(interfaces, isCalicoInterface) {
		return
	}

	addresses := slices.Clone(outcome.Routed)
	for _, backend := range outcome.Table.VIPs.DSRBackends() {
		addresses = append(addresses, backend.Addr)
	}
	addr := firstAddressInLocalSubnet(interfaces, addresses)
	if !addr.IsValid() {
		return
	}

	if vip := r.config.Cluster.VIP(viprequest.VIPName(addr)); vip != nil {
		r.warnedAboutCalicoNodeIP = true
		r.config.Recorder.Event(vip, corev1.EventTypeWarning, v1alpha1.VIPReasonMistaken,
			reason.CalicoMayTake.For(r.config.Node).String())
	}
}

func isCalicoInterface(item model.Interface) bool {
	return model.CalicoOf([]string{item.Name}).IsPresent
}

// firstAddressInLocalSubnet returns the first of the given addresses that is in the subnet of any given interface. It
// returns an invalid address if there is none.
func firstAddressInLocalSubnet(interfaces []model.Interface, addresses []netip.Addr) netip.Addr {
	var networks []netip.Prefix
	for _, item := range interfaces {
		networks = append(networks, item.Prefixes...)
	}
	for _, addr := range addresses {
		if slices.ContainsFunc(networks, func(network netip.Prefix) bool { return network.Contains(addr) }) {
			return addr
		}
	}
	return netip.Addr{}
}

// vipThatCalicoMayUseAsNodeIP returns an IPv4 VIP that is bound to an interface without an IPv4 subnet, if the node
// runs Calico. Calico uses the first address of the newest interface that has one, which could be this VIP.
func vipThatCalicoMayUseAsNodeIP(bound []model.Binding, interfaces []model.Interface) model.Binding {
	calico := false
	bare := map[string]bool{}
	for _, item := range interfaces {
		calico = calico || isCalicoInterface(item)
		bare[item.Name] = !slices.ContainsFunc(item.Prefixes, func(p netip.Prefix) bool { return p.Addr().Is4() })
	}
	for _, binding := range bound {
		if calico && binding.Addr.Is4() && bare[binding.Interface] {
			return binding
		}
	}
	return model.Binding{}
}

// vipThatKubeletMayUseAsNodeIP returns the VIP that the kubelet would mistake for the node's address, or an invalid
// address. `resolveNodeIP` is the function with which the kubelet finds the node's address.
func vipThatKubeletMayUseAsNodeIP(bound []model.Binding, resolveNodeIP func(net.IP) (net.IP, error)) netip.Addr {
	if !slices.ContainsFunc(bound, func(b model.Binding) bool { return b.Addr.Is6() }) {
		return netip.Addr{}
	}
	ip, err := resolveNodeIP(nil)
	if err != nil {
		// The node has no default route, so the kubelet finds no address either.
		return netip.Addr{}
	}

	addr, _ := netip.AddrFromSlice(ip)
	addr = addr.Unmap()
	if !slices.ContainsFunc(bound, func(b model.Binding) bool { return b.Addr == addr }) {
		return netip.Addr{}
	}
	return addr
}
