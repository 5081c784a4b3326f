package vipspec

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/compat"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// This file decides who balances a port: Fairlead's IPVS, or the service proxy (kube-proxy, or Cilium or Calico in its place).
//
// By default, IPVS balances all clients, and the Service's status has ipMode Proxy. Two fields of a frontend change that:
//
//	forwarding: ServiceProxy        The service proxy balances all clients. Fairlead only announces the address.
//	internalTraffic: ServiceProxy   The service proxy balances pods and nodes. IPVS balances the packets that still
//	                                reach it: all from outside with kube-proxy, and hardly any with Cilium.
//
// With either field the status has ipMode VIP (see IPMode), so the service proxy intercepts all of the Service's ports
// on the address. That is why both fields apply to all ports of a Service or to none.
//
// A port arrives here with the forwarding mode of its annotation, or else of its pool (see withPoolSettings). Six
// passes follow, and each sees the result of the earlier ones:
//
//  1. applyServiceProxyMode honors a chosen mode ServiceProxy. If the service proxy cannot serve a port, IPVS does.
//  2. keepPortsFromEBPF returns the ports to IPVS if Cilium or Calico might ignore them or their source ranges.
//  3. replaceUnworkableDefaults switches to ServiceProxy if nobody has chosen a mode, and IPVS is missing, kube-proxy deletes
//     its services, or Calico would open NodePorts. If only the scheduler mh is missing, IPVS stays, with another scheduler.
//  4. applyInternalTrafficSetting leaves pods and nodes to the service proxy, if the pool asks for that.
//  5. fallBackToCilium leaves the Service to Cilium if a setting of Cilium would make replies bypass IPVS.
//  6. warnAboutCalicoNodePorts reports an address that still needs a setting of Calico.
//
// Backends of the kind NodePort are a separate choice: IPVS then picks a node, and the service proxy picks the pod.
//
// To see the result for a Service, read forwarding, internalTraffic and fallback in the frontends of its VIP object. The
// Service's Allocated condition explains a fallback, and a setting that was not applied.

// chooseBalancer runs the six passes. They change the requester's own frontends in `spec`. `portConflict` is true if the
// requester did not get one of its ports.
func (b *builder) chooseBalancer(spec *v1alpha1.VIPSpec, portConflict bool) (warnings []string) {
	warnings = b.applyServiceProxyMode(spec.Frontends, portConflict)
	warnings = append(warnings, b.keepPortsFromEBPF(spec.Frontends)...)

	obstacle := b.replaceUnworkableDefaults(spec)
	// Without IPVS no node announces the VIP, and its status says why. So only kube-proxy and Calico cause a warning.
	if obstacle != "" && b.cluster.deletedByKubeProxy.Contains(b.addr) {
		warnings = append(warnings, "some connections can fail, because kube-proxy in ipvs mode keeps deleting Fairlead's IPVS services. "+
			"Add the pool to kube-proxy's ipvs.excludeCIDRs, and set its nodePortAddresses to "+reason.NodePortAddresses+". "+
			"Fairlead does not switch to forwarding mode ServiceProxy, because "+obstacle)
	}

	b.applyInternalTrafficSetting(spec.Frontends)
	warnings = append(warnings, b.fallBackToCilium(spec.Frontends)...)
	return append(warnings, b.warnAboutCalicoNodePorts(*spec, obstacle)...)
}

// IPMode returns the ipMode for a Service's address (KEP-1860): VIP if the Service leaves traffic to the service proxy,
// and Proxy otherwise.
//
// The result is always Proxy if another host has the address, or if another Service has one of the ports. The reason is
// that the service proxy must not intercept the traffic of that host or Service.
func IPMode(svc *corev1.Service, vip *v1alpha1.VIP) corev1.LoadBalancerIPMode {
	held := meta.FindStatusCondition(vip.Status.Conditions, v1alpha1.VIPHeld)
	if held != nil && (held.Reason == v1alpha1.VIPReasonConflict || held.Reason == v1alpha1.VIPReasonNodeAddress) {
		return corev1.LoadBalancerIPModeProxy
	}

	service := ipam.Service(types.NamespacedName{Namespace: svc.Namespace, Name: svc.Name})
	mode := corev1.LoadBalancerIPModeProxy
	for _, f := range vip.Spec.Frontends {
		overlaps := func(p corev1.ServicePort) bool {
			return f.Overlaps(&v1alpha1.Frontend{Port: p.Port, Protocol: p.Protocol})
		}
		if ipam.RequesterOfFrontend(f) == service && (f.IsDelegated() || usesServiceProxyForInternalTraffic(f)) {
			mode = corev1.LoadBalancerIPModeVIP
		} else if slices.ContainsFunc(svc.Spec.Ports, overlaps) {
			return corev1.LoadBalancerIPModeProxy
		}
	}
	return mode
}

// applyServiceProxyMode is pass 1. It adjusts the frontends that have the forwarding mode ServiceProxy, and returns a
// warning for each setting that has no effect. Where that mode cannot work, a frontend gets the mode Masquerade instead.
func (b *builder) applyServiceProxyMode(frontends []v1alpha1.Frontend, portConflict bool) (warnings []string) {
	needsProxyProtocol := slices.ContainsFunc(frontends, func(f v1alpha1.Frontend) bool { return b.Owns(f) && f.NeedsHeader() })
	// If one port of a Service has the forwarding mode ServiceProxy, give that mode to all its ports. This matters for
	// a port that was added after the pool was deleted, because that port cannot inherit the mode from the pool.
	allPorts := b.Owner == nil && slices.ContainsFunc(frontends, func(f v1alpha1.Frontend) bool {
		return b.Owns(f) && hasServiceProxyForwardingMode(f)
	})

	for i := range frontends {
		f := &frontends[i]
		if wantsMode := allPorts || hasServiceProxyForwardingMode(*f); !wantsMode || !b.Owns(*f) {
			continue
		}

		f.Forwarding = v1alpha1.ForwardServiceProxy
		var problem string
		switch found := compat.Of(f).With(compat.ProxyProtocol, needsProxyProtocol).Incompatibility(compat.ServiceProxy); {
		case found.Found():
			problem = found.String()
		case portConflict:
			problem = "kube-proxy (or its replacement) would also intercept a port that another Service uses on this address. " +
				"Remove that port from this Service"
		}

		if problem != "" {
			f.Forwarding = v1alpha1.ForwardMasquerade
			problem = "forwarding mode Masquerade is used instead of ServiceProxy, because " + problem
		} else if names := dropIPVSSettings(f); len(names) > 0 {
			problem = fmt.Sprintf("forwarding mode ServiceProxy ignores %s from the VIPPool or the annotations. "+
				"If no other Service needs them, remove these settings. Otherwise use another forwarding mode", strings.Join(names, ", "))
		}
		if problem != "" && !slices.Contains(warnings, problem) {
			warnings = append(warnings, problem)
		}
	}
	return warnings
}

func hasServiceProxyForwardingMode(f v1alpha1.Frontend) bool {
	return f.Forwarding == v1alpha1.ForwardServiceProxy
}

// dropIPVSSettings clears the fields of a frontend that apply only when IPVS forwards the traffic. It returns the names
// of the fields that had an effect.
func dropIPVSSettings(f *v1alpha1.Frontend) (droppedNames []string) {
	toPods := f.Backends == nil || equality.Semantic.DeepEqual(*f.Backends, v1alpha1.Backends{Kind: v1alpha1.BackendPods})
	for name, set := range map[string]bool{
		"backends": !toPods, "drainSeconds": f.DrainSeconds != nil, "healthCheck": f.HealthCheck != nil,
		"scheduler": f.Scheduler != "",
	} {
		if set {
			droppedNames = append(droppedNames, name)
		}
	}
	f.Backends = nil
	f.DrainSeconds = nil
	f.HealthCheck = nil
	f.Scheduler = ""
	slices.Sort(droppedNames)
	return droppedNames
}

// keepPortsFromEBPF is pass 2. It replaces the forwarding mode ServiceProxy with Masquerade if Cilium or Calico might ignore
// a Service or its source ranges. Both take their packets before nftables can check them.
func (b *builder) keepPortsFromEBPF(frontends []v1alpha1.Frontend) (warnings []string) {
	plugin, why := "Cilium", b.whyCiliumMayIgnoreSourceRanges(frontends)
	if why == "" {
		plugin, why = "Calico", b.whyCalicoCannotForward(frontends)
	}

	for i := range frontends {
		if f := &frontends[i]; why != "" && b.Owns(*f) && f.IsDelegated() {
			f.Forwarding = v1alpha1.ForwardMasquerade
			warnings = []string{"forwarding mode Masquerade is used instead of ServiceProxy. " + plugin + " cannot forward the Service, because " + why}
		}
	}
	return warnings
}

const onlyStrictSourceRanges = "it enforces source ranges only if they are in spec.loadBalancerSourceRanges, without surrounding spaces " +
	"or leading zeros"

// whyCiliumMayIgnoreSourceRanges explains why Cilium might allow clients outside the source ranges of a Service, if it
// forwarded the Service's traffic. It returns "" if Cilium would enforce them, or does not replace kube-proxy.
func (b *builder) whyCiliumMayIgnoreSourceRanges(frontends []v1alpha1.Frontend) string {
	hasRanges := func(f v1alpha1.Frontend) bool { return b.Owns(f) && len(f.ClientRanges()) > 0 }
	switch {
	case !b.cluster.ciliumReplacesKubeProxy || !slices.ContainsFunc(frontends, hasRanges):
	case b.cluster.ciliumMayIgnoreSourceRanges:
		return "it might ignore spec.loadBalancerSourceRanges (Cilium's svcSourceRangeCheck is off)"
	case b.HasLegacySourceRanges:
		return onlyStrictSourceRanges
	}
	return ""
}

// replaceUnworkableDefaults is pass 3. It replaces a default forwarding mode or scheduler that cannot work on this
// cluster, or returns why it must not. It never replaces or drops a setting that somebody has chosen.
//
// The symptom ends with the replacement, so the frontends record its cause in the field fallback. The replacement lasts
// as long as that cause.
func (b *builder) replaceUnworkableDefaults(spec *v1alpha1.VIPSpec) (obstacle string) {
	frontends := spec.Frontends
	before := firstWithFallback(b.stored)
	// A Service that joins an address follows the others at once.
	recorded := cmp.Or(before.Fallback, firstWithFallback(frontends).Fallback)
	kernels := b.cluster.kernelsOf(spec.NodeSelector)

	isBalanced := func(f v1alpha1.Frontend) bool { return b.Owns(f) && !f.IsDelegated() }
	if cause := b.whyIPVSFails(kernels, recorded); cause != "" && slices.ContainsFunc(frontends, isBalanced) {
		isFallback := func(f v1alpha1.Frontend) bool { return f.Fallback != "" && f.IsDelegated() }
		hasSwitched := isFallback(before) || slices.ContainsFunc(frontends, isFallback)
		obstacle = b.whyCannotFallBackToServiceProxy(frontends, hasSwitched)
		if obstacle == "" && cause == v1alpha1.FallbackCalicoEBPF {
			obstacle = b.whyKeepIPVSBesideCalico(spec)
		}
		if obstacle == "" {
			b.fallBackToServiceProxy(frontends, cause)
			return ""
		}
	}

	// Where mh makes a difference, the VIP stays on the nodes that have it, as long as it can fail over between them.
	own, _ := b.split(frontends)
	keepsMaglev := kernels.withMaglev > 1 && slices.ContainsFunc(own, benefitsFromMaglev)
	if scheduler := b.schedulerWithoutMaglev(kernels, before); scheduler != "" && !keepsMaglev {
		b.fallBackToScheduler(frontends, scheduler)
	}
	return obstacle
}

// firstWithFallback returns the first frontend that has a fallback, or the zero value.
func firstWithFallback(frontends []v1alpha1.Frontend) v1alpha1.Frontend {
	if at := slices.IndexFunc(frontends, func(f v1alpha1.Frontend) bool { return f.Fallback != "" }); at >= 0 {
		return frontends[at]
	}
	return v1alpha1.Frontend{}
}

// whyIPVSFails returns the cause for which the address needs the forwarding mode ServiceProxy, or "". `before` is its
// stored fallback. A missing module causes a fallback only if no node can serve the VIP. The fallback then stays until
// all nodes can, because the first node with the module would otherwise get all VIPs.
func (b *builder) whyIPVSFails(k kernels, before v1alpha1.Fallback) v1alpha1.Fallback {
	noNodeHasScheduler := k.withMaglev == 0 && k.otherScheduler == ""
	switch {
	case !b.cluster.anySpeakerReported && before != v1alpha1.FallbackNoMaglev:
		return before
	case b.cluster.kubeProxyUsesIPVS && (before == v1alpha1.FallbackKubeProxyIPVS || b.cluster.deletedByKubeProxy.Contains(b.addr)):
		return v1alpha1.FallbackKubeProxyIPVS
	case k.anyHasNoScheduler && (before == v1alpha1.FallbackNoIPVS || noNodeHasScheduler):
		return v1alpha1.FallbackNoIPVS
	case b.calicoOpensNodePorts():
		return v1alpha1.FallbackCalicoEBPF
	}
	return ""
}

// whyCannotFallBackToServiceProxy explains what the requester would lose with the forwarding mode ServiceProxy, or
// returns "". `hasSwitched` is true if a Service on the address already has that mode as a fallback.
func (b *builder) whyCannotFallBackToServiceProxy(frontends []v1alpha1.Frontend, hasSwitched bool) string {
	own, others := b.split(frontends)
	hasRanges := slices.ContainsFunc(own, func(f v1alpha1.Frontend) bool { return len(f.ClientRanges()) > 0 })
	switch {
	case b.pool == nil:
		return "the address is not in any VIPPool"
	case b.pool.Spec.UntrustedTenants:
		return "the pool has spec.untrustedTenants"
	case b.hasChosenMode():
		return "the pool or the Service sets another mode"
	case hasRanges && b.HasLegacySourceRanges, b.whyCiliumMayIgnoreSourceRanges(own) != "":
		return "the service proxy might ignore the Service's source ranges"
	}

	for _, f := range own {
		if b.cluster.CalicoUsesEBPF {
			f.Forwarding = "" // Calico keeps the client's IP, so Transparent loses nothing
		}
		if why := whyFrontendNeedsIPVS(f); why != "" {
			return why
		}
	}
	if len(own) < len(b.requested()) {
		return "not all of the Service's ports are served"
	}

	// kube-proxy in ipvs mode serves all ports of an address or none. A Service that joins later must not undo the switch.
	if !hasSwitched && slices.ContainsFunc(others, b.mayNeedIPVS) {
		return "another Service on this address needs IPVS"
	}
	return ""
}

// hasChosenMode reports whether the pool or the requester sets a forwarding mode. The pool must not be nil.
func (b *builder) hasChosenMode() bool {
	// withPoolSettings has ignored a request for ServiceProxy if the pool does not allow it.
	requestsMode := func(f v1alpha1.Frontend) bool { return f.Forwarding != "" && !f.IsDelegated() }
	return b.pool.Spec.Forwarding != "" || slices.ContainsFunc(b.requested(), requestsMode)
}

// mayNeedIPVS reports whether the frontend of another Service may be unable to fall back to the mode ServiceProxy. The
// frontend does not show where its mode and its source ranges come from, so both count.
func (b *builder) mayNeedIPVS(f v1alpha1.Frontend) bool {
	if f.IsDelegated() {
		return false
	}
	if b.cluster.CalicoUsesEBPF && !b.cluster.kubeProxyUsesIPVS {
		// Calico and IPVS can share an address, so a wrong guess does no harm. Only a certain need counts.
		f.Forwarding = ""
		return whyFrontendNeedsIPVS(f) != ""
	}
	return f.Forwarding != "" || len(f.ClientRanges()) > 0 || whyFrontendNeedsIPVS(f) != ""
}

// whyFrontendNeedsIPVS names a setting of a frontend that the forwarding mode ServiceProxy does not support, or returns "".
func whyFrontendNeedsIPVS(f v1alpha1.Frontend) string {
	if f.Forwarding == v1alpha1.ForwardTransparent && f.ExternalTrafficPolicy != corev1.ServiceExternalTrafficPolicyLocal {
		return "the pods would no longer see the client's IP"
	}
	if viprequest.IsClosed(f) {
		return "the service proxy might open a closed port"
	}

	if f.Fallback == v1alpha1.FallbackNoMaglev {
		f.Scheduler = ""
	}
	if names := dropIPVSSettings(&f); len(names) > 0 {
		return "that mode ignores " + strings.Join(names, ", ")
	}

	f.Forwarding = v1alpha1.ForwardServiceProxy
	if found := compat.Of(&f).Incompatibility(compat.ServiceProxy | compat.PortRange); found.Found() {
		return found.String()
	}
	return ""
}

func (b *builder) fallBackToServiceProxy(frontends []v1alpha1.Frontend, cause v1alpha1.Fallback) {
	for i := range frontends {
		if f := &frontends[i]; b.Owns(*f) {
			f.Forwarding = v1alpha1.ForwardServiceProxy
			f.Fallback = cause
			dropIPVSSettings(f) // only backends of kind Pods are left
		}
	}
}

// benefitsFromMaglev reports whether a frontend relies on all nodes choosing the same backend for a client. Connections
// to pods do not if they are masqueraded, or if each node uses only its own pods.
func benefitsFromMaglev(f v1alpha1.Frontend) bool {
	if f.Scheduler != "" || f.IsDelegated() {
		return false
	}
	if f.Backends != nil && f.Backends.Kind != v1alpha1.BackendPods {
		return true
	}
	isMasqueraded := f.Forwarding == "" || f.Forwarding == v1alpha1.ForwardMasquerade
	isLocal := f.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal
	return !isLocal && (!isMasqueraded || f.AffinitySeconds > 0)
}

// schedulerWithoutMaglev returns the scheduler that replaces mh, or "" if no node needs that. `before` is a stored frontend.
func (b *builder) schedulerWithoutMaglev(k kernels, before v1alpha1.Frontend) v1alpha1.Scheduler {
	if before.Fallback == v1alpha1.FallbackNoMaglev && (!b.cluster.anySpeakerReported || k.otherScheduler != "") {
		return before.Scheduler
	}
	return k.otherScheduler
}

// fallBackToScheduler sets the scheduler of the frontends that have none. Where Transparent needs mh, that mode gives
// way to Masquerade if it is only the default of BGP. A frontend for which somebody has chosen it stays unchanged.
func (b *builder) fallBackToScheduler(frontends []v1alpha1.Frontend, scheduler v1alpha1.Scheduler) {
	losesClientIP := func(f *v1alpha1.Frontend) bool { return compat.Of(f).Incompatibility(compat.Transparent).Found() }
	for i, f := range frontends {
		if !b.Owns(f) || f.Scheduler != "" || f.IsDelegated() {
			continue
		}

		f.Scheduler = scheduler
		f.Fallback = v1alpha1.FallbackNoMaglev
		if losesClientIP(&f) && !losesClientIP(&frontends[i]) {
			if b.pool == nil || b.hasChosenMode() {
				continue
			}
			f.Forwarding = ""
		}
		frontends[i] = f
	}
}

// applyInternalTrafficSetting is pass 4. It lets the service proxy handle the connections from pods and nodes to a
// Service, if the pool's spec.internalTraffic requests that and the service proxy can do it. If the pool was deleted, the
// Service keeps its previous setting.
func (b *builder) applyInternalTrafficSetting(frontends []v1alpha1.Frontend) {
	wanted := slices.ContainsFunc(b.previous, usesServiceProxyForInternalTraffic)
	if b.pool != nil {
		wanted = b.pool.Spec.InternalTraffic == v1alpha1.InternalServiceProxy
	}
	if wanted && b.whyCannotLeaveInternalTraffic(frontends) == "" {
		b.leaveInternalTraffic(frontends)
	}
}

// whyCannotLeaveInternalTraffic explains why the service proxy cannot take over the traffic from pods and nodes to the
// Service, while IPVS handles external traffic. It returns "" if the service proxy can.
func (b *builder) whyCannotLeaveInternalTraffic(frontends []v1alpha1.Frontend) string {
	usesIPVS := false
	for _, f := range frontends {
		if !b.isServicePortOnIPVS(f) {
			continue
		}
		if found := compat.Of(&f).With(compat.InternalTraffic, true).Incompatibility(compat.InternalTraffic); found.Found() {
			return found.String()
		}
		usesIPVS = true
	}

	switch {
	case !usesIPVS:
	case !b.cluster.anySpeakerReported:
		return "no speaker has started yet"
	case b.cluster.kubeProxyUsesIPVS:
		return "kube-proxy runs in ipvs mode, and would also intercept traffic from outside the cluster"
	case b.cluster.anySpeakerUsesOwnNetns:
		return compat.Port{}.With(compat.InternalTraffic|compat.Isolated, true).Incompatibility(compat.InternalTraffic).String()
	}
	return ""
}

// leaveInternalTraffic lets the service proxy handle the connections from pods and nodes to the Service.
func (b *builder) leaveInternalTraffic(frontends []v1alpha1.Frontend) {
	for i, f := range frontends {
		if b.isServicePortOnIPVS(f) {
			frontends[i].InternalTraffic = v1alpha1.InternalServiceProxy
		}
	}
}

// isServicePortOnIPVS reports whether IPVS balances a frontend that the Service has requested itself, rather than
// through a ConfigMap.
func (b *builder) isServicePortOnIPVS(f v1alpha1.Frontend) bool {
	return b.Owns(f) && f.ConfigMap == "" && !f.IsDelegated()
}

func usesServiceProxyForInternalTraffic(f v1alpha1.Frontend) bool {
	return f.InternalTraffic == v1alpha1.InternalServiceProxy
}

// fallBackToCilium is pass 5. With two Cilium settings (eBPF host routing and installNoConntrackIptablesRules), replies
// from pods bypass IPVS, so IPVS cannot undo its NAT. The returned warning says either that Cilium forwards the traffic
// instead, or why Cilium cannot.
//
// Both settings require Cilium's kube-proxy replacement, which handles all clients of an address that has ipMode VIP.
// So it is enough to set internalTraffic, and IPVS still serves any packets that Cilium does not handle.
//
// A Service with source ranges is an exception, because a kube-proxy that runs next to Cilium would drop the packets
// that are left to IPVS. Such a Service gets the forwarding mode ServiceProxy, which turns IPVS off.
func (b *builder) fallBackToCilium(frontends []v1alpha1.Frontend) (warnings []string) {
	obstacle := ""
	for _, f := range frontends {
		if b.Owns(f) {
			obstacle = cmp.Or(obstacle, ciliumSettingThatBreaksIPVS(f, &b.cluster))
		}
	}
	if obstacle == "" {
		return nil
	}

	cause := "with " + obstacle + ", replies from pods would bypass Fairlead's NAT"
	if why := b.whyCannotFallBackToCilium(frontends); why != "" {
		return []string{cause + ". Cilium cannot forward the Service instead, because " + why + ". Change that Cilium setting, or set " +
			"spec.forwarding of the VIPPool to ServiceProxy"}
	}

	var dropped []string
	for i := range frontends {
		if f := &frontends[i]; b.isServicePortOnIPVS(*f) && len(f.ClientRanges()) > 0 {
			f.Forwarding = v1alpha1.ForwardServiceProxy
			dropped = model.Distinct(dropped, dropIPVSSettings(f))
		}
	}
	b.leaveInternalTraffic(frontends)

	text := cause + ", so Cilium forwards the Service instead (ipMode VIP). To accept this and clear the warning, set spec.forwarding of " +
		"the VIPPool to ServiceProxy"
	if len(dropped) > 0 {
		text += ". These settings have no effect: " + strings.Join(dropped, ", ")
	}
	return []string{text}
}

// ciliumSettingThatBreaksIPVS returns the name of the Cilium setting that prevents IPVS from serving a frontend. It
// returns "" if IPVS can serve the frontend.
func ciliumSettingThatBreaksIPVS(f v1alpha1.Frontend, cluster *Facts) string {
	toPods := f.Backends == nil || cmp.Or(f.Backends.Kind, v1alpha1.BackendPods) == v1alpha1.BackendPods
	isDSR := f.Forwarding == v1alpha1.ForwardDirect || f.Forwarding == v1alpha1.ForwardTunnel
	answersClients := f.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal && !f.NeedsHeader()
	switch {
	case !toPods, isDSR, f.IsDelegated(), usesServiceProxyForInternalTraffic(f):
	case cluster.ciliumSkipsConntrack:
		return "Cilium's installNoConntrackIptablesRules"
	case cluster.ciliumUsesBPFHostRouting && answersClients:
		return "Cilium's eBPF host routing and externalTrafficPolicy Local"
	}
	return ""
}

// whyCannotFallBackToCilium explains why the controller must not automatically let Cilium forward a Service's traffic
// in place of IPVS. It returns "" if the controller may do so.
func (b *builder) whyCannotFallBackToCilium(frontends []v1alpha1.Frontend) string {
	switch {
	case b.Owner != nil:
		return "Cilium does not handle addresses that are assigned through a ConfigMap"
	case b.pool == nil:
		return "the address is not in any VIPPool"
	case b.pool.Spec.UntrustedTenants:
		return "the pool has spec.untrustedTenants"
	}
	if why := b.whyCiliumMayIgnoreSourceRanges(frontends); why != "" {
		return why
	}

	// Leave the source ranges out of the check below, because Cilium enforces them itself.
	withoutRanges := func(f v1alpha1.Frontend) v1alpha1.Frontend {
		f.SourceRanges = f.SourceRanges[len(f.ClientRanges()):]
		return f
	}
	return b.whyCannotLeaveInternalTraffic(model.Map(frontends, withoutRanges))
}
