package speaker

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// warnAboutKubeletNodeIP makes an event if kubelet or Calico would take a VIP for the node's address. IPv6 VIPs
// are on lo. Kubelet without --node-ip takes the newest address of lo if the interface with the
// default route has no address.
func (r *reporter) warnAboutKubeletNodeIP(bound []model.Binding, interfaces []model.Interface) {
	if r.config.Isolated {
		return // VIPs of an isolated datapath are on no interface
	}
	mistaken := vipMistakenByKubelet(bound, utilnet.ResolveBindAddress)
	message := fmt.Sprintf("kubelet and kubeadm on node %s may mistake this VIP for the node's own address. "+
		"Start kubelet with --node-ip, and set advertiseAddress for kubeadm", r.config.Node)
	if alone := vipMistakenByCalico(bound, interfaces); !mistaken.IsValid() && alone.Addr.IsValid() {
		mistaken = alone.Addr
		message = fmt.Sprintf("Calico on node %s may mistake this VIP for the node's own address, because interface %s has no IPv4 subnet. "+
			"Add an address to the interface, or set Calico's IP_AUTODETECTION_METHOD=kubernetes-internal-ip", r.config.Node, alone.Interface)
	}
	if mistaken == r.warnedNodeIPVIP {
		return
	}
	r.warnedNodeIPVIP = mistaken
	if vip := r.config.Cluster.VIP(viprequest.VIPName(mistaken)); mistaken.IsValid() && vip != nil {
		r.config.Recorder.Event(vip, corev1.EventTypeWarning, v1alpha1.VIPReasonMistaken, message)
	}
}

// warnAboutCalicoNodeIP makes one event if Calico may take a VIP on a dummy device for the node's address. Its method cidr
// skips no device, and begins with the newest.
func (r *reporter) warnAboutCalicoNodeIP(outcome datapath.Outcome, interfaces []model.Interface) {
	if r.warnedAboutCalico || !slices.ContainsFunc(interfaces, isCalicoInterface) {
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
		r.warnedAboutCalico = true
		r.config.Recorder.Event(vip, corev1.EventTypeWarning, v1alpha1.VIPReasonMistaken,
			reason.CalicoMayTake.For(r.config.Node).String())
	}
}

func isCalicoInterface(item model.Interface) bool { return strings.HasPrefix(item.Name, "cali") }

// firstAddressInLocalSubnet returns the first address in a network of some interfaces, or an invalid one.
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

// vipMistakenByCalico returns an IPv4 VIP on an interface without an IPv4 network, if the node has pods of
// Calico. Calico takes the first address of the newest interface that has one.
func vipMistakenByCalico(bound []model.Binding, interfaces []model.Interface) model.Binding {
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

// vipMistakenByKubelet returns the VIP that kubelet would take for the node's address, or an invalid
// address. Kubelet finds the node's address with resolve.
func vipMistakenByKubelet(bound []model.Binding, resolve func(net.IP) (net.IP, error)) netip.Addr {
	if !slices.ContainsFunc(bound, func(b model.Binding) bool { return b.Addr.Is6() }) {
		return netip.Addr{}
	}
	ip, err := resolve(nil)
	if err != nil {
		return netip.Addr{} // without a default route kubelet finds no address either
	}
	addr, _ := netip.AddrFromSlice(ip)
	addr = addr.Unmap()
	if !slices.ContainsFunc(
		bound,
		func(b model.Binding) bool { return b.Addr == addr },
	) {
		return netip.Addr{}
	}
	return addr
}
