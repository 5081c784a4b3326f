package vipspec

import (
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// Calico's eBPF data plane serves all NodePorts at every local address of a node, before nftables can close them. A VIP is
// safe from that in two ways. Either Calico forwards all its ports, so that speakers need not bind it, or it is in Calico's
// setting bpfExcludeCIDRsFromNAT, which leaves all its ports to IPVS.

// CalicoSettings is what the controller has read from Calico's FelixConfiguration.
type CalicoSettings struct {
	// IsKnown is false until a read has succeeded.
	IsKnown bool
	// Excluded is bpfExcludeCIDRsFromNAT.
	Excluded []netip.Prefix
}

// CalicoOptOut names the label or the annotation that makes Calico's eBPF data plane ignore a Service, or returns "".
func CalicoOptOut(svc *corev1.Service) string {
	const otherProxy, excluded = "service.kubernetes.io/service-proxy-name", "projectcalico.org/natExcludeService"
	if _, found := svc.Labels[otherProxy]; found {
		return "the label " + otherProxy
	}
	if svc.Annotations[excluded] == "true" {
		return "the annotation " + excluded
	}
	return ""
}

// calicoOpensNodePorts reports whether Calico would serve NodePorts at the address, if speakers bound it.
func (b *builder) calicoOpensNodePorts() bool {
	return b.cluster.CalicoUsesEBPF && !b.isExcludedFromCalico()
}

func (b *builder) isExcludedFromCalico() bool {
	return slices.ContainsFunc(b.cluster.Calico.Excluded, func(excluded netip.Prefix) bool { return excluded.Contains(b.addr) })
}

// whyCalicoCannotForward explains why Calico's eBPF data plane must not get the requester's ports, or returns "".
func (b *builder) whyCalicoCannotForward(frontends []v1alpha1.Frontend) string {
	own, _ := b.split(frontends)
	hasRanges := slices.ContainsFunc(own, func(f v1alpha1.Frontend) bool { return len(f.ClientRanges()) > 0 })
	switch {
	case !b.cluster.CalicoUsesEBPF:
	case b.isExcludedFromCalico():
		return "Calico's setting bpfExcludeCIDRsFromNAT includes " + b.addr.String()
	case b.CalicoOptOut != "":
		return "Calico ignores Services with " + b.CalicoOptOut
	case slices.ContainsFunc(own, func(f v1alpha1.Frontend) bool { return f.Protocol == corev1.ProtocolSCTP }):
		return "Calico does not support SCTP"
	case hasRanges && b.HasLegacySourceRanges:
		return onlyStrictSourceRanges
	case slices.ContainsFunc(own, viprequest.IsClosed):
		return "it would allow all clients at " + b.addr.String() + ", where no source range applies"
	}
	return ""
}

// whyKeepIPVSBesideCalico explains why Calico's NodePorts are no reason for a fallback to ServiceProxy, or returns "".
func (b *builder) whyKeepIPVSBesideCalico(spec *v1alpha1.VIPSpec) string {
	wasOnIPVS := slices.ContainsFunc(b.stored, func(f v1alpha1.Frontend) bool { return !f.IsDelegated() })
	switch {
	case b.cluster.kubeProxyUsesIPVS:
		return leftoverKubeIPVS
	case spec.Gateway != "":
		return "the pool has spec.gateways"
	case slices.ContainsFunc(spec.Frontends, func(f v1alpha1.Frontend) bool { return f.Egress != nil }):
		return "the address is an egress IP"
	case wasOnIPVS && !b.cluster.Calico.IsKnown:
		// The address may be excluded already, and would then stop working.
		return "the controller cannot read that object. " + checkClusterRole
	}
	return b.whyCalicoCannotForward(spec.Frontends)
}

const (
	checkClusterRole = "Check that ClusterRole fairlead-controller is from this release"
	// Speakers bind all VIPs on a node with that device.
	leftoverKubeIPVS = "nodes have the device kube-ipvs0. If kube-proxy no longer runs, run ip link delete kube-ipvs0 on each node"
)

// warnAboutCalicoNodePorts is pass 6. It returns a warning if Calico serves NodePorts at the VIP because of the requester.
// `obstacle` is what has prevented a fallback, or "".
func (b *builder) warnAboutCalicoNodePorts(spec v1alpha1.VIPSpec, obstacle string) (warnings []string) {
	spec.Frontends, _ = b.split(spec.Frontends)
	if len(spec.Frontends) == 0 || !b.calicoOpensNodePorts() {
		return nil
	}

	text := reason.CalicoOpensNodePorts.For(b.addr, netip.PrefixFrom(b.addr, b.addr.BitLen())).String()
	switch {
	case obstacle != "":
		return []string{text + ". Fairlead does not switch to forwarding mode ServiceProxy, which needs no such setting, because " + obstacle}
	case vipinfo.NeedsLocalAddress(&spec):
		return []string{text}
	case b.cluster.kubeProxyUsesIPVS:
		return []string{"Calico's eBPF data plane serves all NodePorts at " + b.addr.String() + ", because " + leftoverKubeIPVS}
	case !b.cluster.Calico.IsKnown:
		return []string{"the controller cannot read FelixConfiguration default, so it cannot tell whether Calico forwards " +
			b.addr.String() + ". " + checkClusterRole}
	}
	return nil
}
