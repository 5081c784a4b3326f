package vipspec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// This file explains the results of balancer.go that are not warnings. The texts are notes in the condition of a Service.

// DescribeFallbacks returns a note for a Service's condition that names the replaced defaults, or "".
func DescribeFallbacks(c Contribution, vips []*v1alpha1.VIP) string {
	var notes []string
	for _, vip := range vips {
		for _, f := range vip.Spec.Frontends {
			if f.Fallback != "" && c.Owns(f) {
				notes = append(notes, describeFallback(f, vip.Spec.ByBGP()))
			}
		}
	}
	return strings.Join(model.Distinct(notes), ". ")
}

func describeFallback(f v1alpha1.Frontend, byBGP bool) string {
	switch f.Fallback {
	case v1alpha1.FallbackKubeProxyIPVS:
		return "Forwarding mode ServiceProxy is used, because kube-proxy in ipvs mode deleted Fairlead's IPVS services. " +
			"If kube-proxy's ipvs.excludeCIDRs now has the pool, you can set the pool's spec.forwarding to another mode"
	case v1alpha1.FallbackNoIPVS:
		return "Forwarding mode ServiceProxy is used, because nodes do not have the kernel modules for IPVS"
	case v1alpha1.FallbackCalicoEBPF:
		return "Forwarding mode ServiceProxy is used, because Calico's eBPF data plane would otherwise serve all NodePorts at the address"
	default:
		return describeSchedulerFallback(f, byBGP)
	}
}

func describeSchedulerFallback(f v1alpha1.Frontend, byBGP bool) string {
	note := fmt.Sprintf("Scheduler %s is used, because nodes do not have the kernel module %s", f.Scheduler, model.ModuleMaglev)
	if byBGP && f.Forwarding == "" {
		note += ". Connections are masqueraded, so the backends do not see the client's IP"
	}
	return note
}

// DescribeIgnoredInternalTraffic explains why a Service does not get its pool's setting spec.internalTraffic:
// ServiceProxy, or returns "". The text is a note and not a warning, because a pool serves many kinds of Services, and
// the setting cannot suit all of them.
func DescribeIgnoredInternalTraffic(c Contribution, vip *v1alpha1.VIP, pool *v1alpha1.VIPPool, cluster Facts) string {
	if pool == nil || pool.Spec.InternalTraffic != v1alpha1.InternalServiceProxy {
		return ""
	}
	b := builder{Contribution: c, cluster: cluster}
	if why := b.whyCannotLeaveInternalTraffic(vip.Spec.Frontends); why != "" {
		return fmt.Sprintf("spec.internalTraffic ServiceProxy of VIPPool %q does not apply, because %s. "+
			"Pods and nodes connect through Fairlead instead", pool.Name, why)
	}
	return ""
}

// DescribeUnknownCilium returns a note that Cilium might break a Service. It returns "" unless both of these are true:
//   - The speakers could not read Cilium's configuration.
//   - The Service would not work if Cilium used eBPF host routing.
func DescribeUnknownCilium(c Contribution, vips []*v1alpha1.VIP, cluster Facts) string {
	if !cluster.ciliumConfigUnknown {
		return ""
	}

	assumed := &Facts{ciliumUsesBPFHostRouting: true}
	wouldFail := func(f v1alpha1.Frontend) bool { return c.Owns(f) && ciliumSettingThatBreaksIPVS(f, assumed) != "" }
	for _, vip := range vips {
		if slices.ContainsFunc(vip.Spec.Frontends, wouldFail) {
			return reason.CiliumUnread.For().String()
		}
	}
	return ""
}
