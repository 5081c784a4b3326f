package vipspec

import (
	"net/netip"
	"slices"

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
		return "its setting bpfExcludeCIDRsFromNAT includes " + b.addr.String()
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
	case spec.Gateway != "":
		return "the pool has spec.gateways"
	case slices.ContainsFunc(spec.Frontends, func(f v1alpha1.Frontend) bool { return f.Egress != nil }):
		return "the address is an egress IP"
	case wasOnIPVS && !b.cluster.Calico.IsKnown:
		// The address may be excluded already, and would then stop working.
		return "the controller cannot read that object. Check that ClusterRole fairlead-controller is from this release"
	}
	return ""
}

// warnAboutCalicoNodePorts is pass 6. It returns a warning if Calico serves NodePorts at the VIP because of the requester.
// `obstacle` is what has prevented a fallback, or "".
func (b *builder) warnAboutCalicoNodePorts(spec v1alpha1.VIPSpec, obstacle string) (warnings []string) {
	spec.Frontends, _ = b.split(spec.Frontends)
	if len(spec.Frontends) == 0 {
		return nil
	}
	if !b.calicoOpensNodePorts() || !vipinfo.NeedsLocalAddress(&spec) {
		return nil
	}

	text := reason.CalicoOpensNodePorts.For(b.addr, netip.PrefixFrom(b.addr, b.addr.BitLen())).String()
	if obstacle != "" {
		text += ". Fairlead does not switch to forwarding mode ServiceProxy, which needs no such setting, because " + obstacle
	}
	return []string{text}
}
