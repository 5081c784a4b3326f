package controller

import (
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/controller/vipspec"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/compat"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// ServiceAllocated is a condition of Services. True means that the Service has all addresses that
// it requires.
const ServiceAllocated = viprequest.ConditionAllocated

// These are the reasons of events and of the conditions of Services and address reservations. Events with
// ReasonAllocated or ReasonReleased have the type Normal. The others have the type Warning.
const (
	// ReasonAllocated means that the Service has its addresses. The message names them and their pools.
	ReasonAllocated = "Allocated"
	// ReasonFailed means that an address could not be allocated. The message gives the cause and the fix.
	ReasonFailed = "AllocationFailed"
	// ReasonNotAsWished means that a Service has an address, but not as requested. For example, another Service has one
	// of the ports, or no pool contains the address any more.
	ReasonNotAsWished = "NotAsWished"
	// ReasonExternalIP means that a Service that Fairlead does not serve lists a pool's address in spec.externalIPs.
	// The message explains how to request the address.
	ReasonExternalIP = "ExternalIPInPool"
	// ReasonAddressChanged means that a Service's address was replaced. The message names the old and the new address.
	ReasonAddressChanged = "AddressChanged"
	// ReasonNotShared means that a Service asked to share an address, but got a separate one. The message says why.
	ReasonNotShared = "NotShared"
	// ReasonReleased means that a Service gave up addresses. The message names them.
	ReasonReleased = "Released"
)

// maxMessageBytes is the length that the API server allows for the message of an event, in bytes.
const maxMessageBytes = 1024

func joinVIPAddresses(vips []*v1alpha1.VIP) string {
	addrs := make([]string, len(vips))
	for i, vip := range vips {
		addrs[i] = vip.Spec.Address
	}
	return strings.Join(addrs, ", ")
}

// invalidRequestCondition returns the Allocated condition for a Service with invalid values. The message also lists the
// annotations that have no effect, because a misspelled annotation key may be the cause.
func (c *Controller) invalidRequestCondition(request viprequest.Request, vips []*v1alpha1.VIP) *metav1.Condition {
	texts := []string{request.Err().Error()}
	if len(vips) > 0 {
		texts = append(texts, "the Service keeps "+joinVIPAddresses(vips)+", but edits that depend on this value wait until it is corrected")
	}
	notices := slices.DeleteFunc(slices.Clone(request.Notices), func(notice string) bool { return strings.Contains(texts[0], notice) })
	return c.newAllocatedCondition(metav1.ConditionFalse, ReasonFailed, reason.Sentences(append(texts, notices...)...))
}

// truncateMessage turns a message into a single line of printable characters, and cuts it to maxMessageBytes.
func truncateMessage(text string) string {
	return printable.Cut(printable.Line(reason.Continued(text)), maxMessageBytes)
}

// adminOnlyAdvicePattern matches the messages that suggest a fix, such as running helm or modprobe, that needs more
// permissions than the owner of a namespace has.
var adminOnlyAdvicePattern = regexp.MustCompile(`\b(kubectl|helm|modprobe|sysctl) |events of the VIP|DaemonSet|Helm value relay|kernel module`)

// messageWithAdminHint works like truncateMessage, but may add the hint to ask an administrator. It does so if the
// message suggests a fix that needs cluster-wide permissions. The hint is needed because a Service's owner may only be
// allowed to read the Service's conditions.
func messageWithAdminHint(text string) string {
	const whoMay = " If you do not have permission for this, ask a cluster administrator."
	if !adminOnlyAdvicePattern.MatchString(text) {
		return truncateMessage(text)
	}
	text = strings.TrimSuffix(printable.Line(text), ".") + "."
	return printable.Cut(text, maxMessageBytes-len(whoMay)) + whoMay
}

func (c *Controller) newAllocatedCondition(
	status metav1.ConditionStatus, code, message string,
) *metav1.Condition {
	if code != ReasonAllocated {
		// Reformat only the messages that report a problem. The message of a healthy Service must stay exactly the
		// same, so that an upgrade does not rewrite the status of every Service.
		message = reason.Sentences(message)
	}
	return &metav1.Condition{Type: ServiceAllocated, Status: status, Reason: code,
		Message: messageWithAdminHint(message), LastTransitionTime: metav1.NewTime(c.config.Now())}
}

// conditionForAllocationResult returns the Allocated condition of a Service. `problems` are the warnings about
// addresses that the Service has. If a PreferDualStack Service gets only one IP family, the message says so, but the
// condition keeps the reason ReasonAllocated.
func (c *Controller) conditionForAllocationResult(
	request viprequest.Request, vips []*v1alpha1.VIP, failures []ipam.Failure, problems []string,
) *metav1.Condition {
	if request.Err() != nil {
		return c.invalidRequestCondition(request, vips)
	}

	asked := slices.ContainsFunc(failures, func(f ipam.Failure) bool { return isExplicitRequestDenied(f, request, vips) })
	text := ipam.Messages(failures)
	failed := reason.Sentences(append([]string{text}, request.Notices...)...)
	problems = slices.Concat(problems, request.Notices)
	allocated := describeAllocations(vips)

	switch {
	case request.RequireAll && len(vips) < len(request.Families):
		return c.newAllocatedCondition(metav1.ConditionFalse, ReasonFailed,
			"the Service has ipFamilyPolicy RequireDualStack, so it needs an address of each IP family. "+failed)
	case len(vips) == 0:
		return c.newAllocatedCondition(metav1.ConditionFalse, ReasonFailed, failed)
	case asked, remainingWaitForPoolRestore(failures) > 0:
		problems = slices.Concat([]string{text}, problems, []string{"the Service keeps " + joinVIPAddresses(vips)})
		return c.newAllocatedCondition(metav1.ConditionTrue, ReasonNotAsWished, reason.Sentences(problems...))
	case len(problems) > 0:
		problems = slices.Insert(problems, 0, "the Service keeps "+joinVIPAddresses(vips)+" despite a problem")
		return c.newAllocatedCondition(metav1.ConditionTrue, ReasonNotAsWished, reason.Sentences(problems...))
	}

	condition := c.newAllocatedCondition(metav1.ConditionTrue, ReasonAllocated, allocated)
	appendToConditionMessage(condition, text)
	return condition
}

// appendToConditionMessage appends `note` to the message of a condition. It does nothing if `note` is empty.
func appendToConditionMessage(condition *metav1.Condition, note string) {
	if note != "" {
		condition.Message = truncateMessage(strings.TrimSuffix(condition.Message, ".") + ". " + reason.Sentences(note))
	}
}

// isExplicitRequestDenied reports whether an allocation failure concerns an address, pool or IP family that the Service
// explicitly requested. For example, a failure to get an IPv6 address does not count if the Service only named an IPv4
// address or an IPv4 pool.
func isExplicitRequestDenied(failure ipam.Failure, request viprequest.Request, vips []*v1alpha1.VIP) bool {
	family := corev1.IPFamily(failure.Family)
	if request.RequireAll || request.Addresses[family].IsValid() {
		return true
	}
	keepsOldAddress := slices.ContainsFunc(vips, func(vip *v1alpha1.VIP) bool {
		addr, ok := ipam.AddressOf(vip)
		return ok && viprequest.FamilyOf(addr) == family
	})
	return request.Pool != "" && (keepsOldAddress || failure.Result != ipam.ResultNoPool)
}

// appendNotes adds the sentences to a Service's condition that only inform, and do not make it a warning.
func (c *Controller) appendNotes(condition *metav1.Condition, contribution vipspec.Contribution, vips []*v1alpha1.VIP) {
	appendNoteIfNetworkPoliciesBypassed(condition, contribution.Requester.NamespacedName, vips)
	appendMissingBGPPeerNote(condition, vips)
	appendFeatureLimitationNotes(condition, contribution, vips)
	c.appendBalancerNotes(condition, contribution, vips)
}

// appendNoteIfNetworkPoliciesBypassed adds a note to the condition of a healthy Service if its traffic bypasses its
// NetworkPolicies. That can happen when the traffic passes through the TCP proxy that adds PROXY protocol headers.
func appendNoteIfNetworkPoliciesBypassed(condition *metav1.Condition, service types.NamespacedName, vips []*v1alpha1.VIP) {
	for _, vip := range vips {
		if found := reason.OpenRelay(vip, service.String()); found.Found() && condition.Reason == ReasonAllocated {
			appendToConditionMessage(condition, found.String())
			return
		}
	}
}

// appendMissingBGPPeerNote adds a note to the condition of a healthy Service if its VIP uses BGP but has no BGPPeer. In
// that case, another program must announce the route.
func appendMissingBGPPeerNote(condition *metav1.Condition, vips []*v1alpha1.VIP) {
	if condition.Reason == ReasonAllocated && slices.ContainsFunc(vips, reason.LacksPeer) {
		appendToConditionMessage(condition, reason.NoPeer.For().String())
	}
}

// appendFeatureLimitationNotes adds a note to the condition of a healthy Service for each combination of the Service's
// settings that Fairlead supports only in part. The note describes the limitation.
func appendFeatureLimitationNotes(condition *metav1.Condition, contribution vipspec.Contribution, vips []*v1alpha1.VIP) {
	noted := map[reason.Finding]bool{}
	for _, vip := range vips {
		for _, f := range vip.Spec.Frontends {
			port := compat.Of(&f).At(&vip.Spec)
			for _, rule := range port.Rules(compat.Noted) {
				note := port.Explain(rule)
				if contribution.Owns(f) && condition.Reason == ReasonAllocated && !noted[note] {
					noted[note] = true
					appendToConditionMessage(condition, note.String())
				}
			}
		}
	}
}

// appendBalancerNotes adds the notes about who balances the Service's ports to its condition.
func (c *Controller) appendBalancerNotes(condition *metav1.Condition, contribution vipspec.Contribution, vips []*v1alpha1.VIP) {
	cluster := *c.nodeNetworkCache.facts()
	appendToConditionMessage(condition, vipspec.DescribeFallbacks(contribution, vips))
	appendToConditionMessage(condition, vipspec.DescribeAffinity(vips))

	for _, vip := range vips {
		addr, _ := ipam.AddressOf(vip)
		if note := vipspec.DescribeIgnoredInternalTraffic(contribution, vip, c.allocator.PoolOf(addr, vip.Spec.Pool), cluster); note != "" {
			appendToConditionMessage(condition, note)
			break
		}
	}

	appendToConditionMessage(condition, vipspec.DescribeUnknownCilium(contribution, vips, cluster))
}

// forwardingSettingWarnings returns the problems with a Service's forwarding settings that speakers report in the
// status of the VIPs.
func forwardingSettingWarnings(service types.NamespacedName, vips ...*v1alpha1.VIP) (warnings []string) {
	for _, vip := range vips {
		warnings = append(warnings, reason.ForwardingProblemsOf(vip).Of(service.String()).OnSettings().Messages()...)
	}
	// Remove duplicates, because the VIPs of both IP families may have the same warning.
	return slices.Compact(warnings)
}

func sameForwardingProblems(old, vip *v1alpha1.VIP) bool {
	return slices.Equal(reason.ForwardingProblemsOf(old), reason.ForwardingProblemsOf(vip))
}

// logCondition logs a condition of a Service that has just changed.
func logCondition(ctx context.Context, summary string, svc *corev1.Service, condition *metav1.Condition) {
	klog.FromContext(ctx).Info(summary, "service", klog.KObj(svc), "vip", joinAddressesInStatus(svc), "reason", condition.Reason, "message",
		condition.Message)
}

func joinAddressesInStatus(svc *corev1.Service) string {
	return strings.Join(model.Map(addressesInStatus(svc), netip.Addr.String), ",")
}

func describeAllocations(vips []*v1alpha1.VIP) string {
	parts := make([]string, len(vips))
	for i, vip := range vips {
		parts[i] = fmt.Sprintf("%s from VIPPool %q", vip.Spec.Address, vip.Spec.Pool)
	}
	return "has " + strings.Join(parts, " and ")
}

// recordServiceEvents records events about the changes of a Service's status, and logs the warnings.
func (c *Controller) recordServiceEvents(
	ctx context.Context, svc *corev1.Service, condition *metav1.Condition, conditionUnchanged, ingressChanged bool,
	released []*v1alpha1.VIP,
) {
	if condition != nil && !conditionUnchanged {
		kind := corev1.EventTypeNormal
		if condition.Reason != ReasonAllocated {
			kind = corev1.EventTypeWarning
			summary := "Service has a warning"
			if condition.Status != metav1.ConditionTrue {
				summary = "Cannot allocate an address"
			}
			logCondition(ctx, summary, svc, condition)
		}
		c.config.Recorder.Event(svc, kind, condition.Reason, compat.WithoutNotes(condition.Message))
	}

	switch {
	case !ingressChanged || len(released) == 0:
	case condition == nil:
		c.config.Recorder.Eventf(svc, corev1.EventTypeNormal, ReasonReleased,
			"released %s, because the Service is no longer a LoadBalancer Service that Fairlead handles",
			joinVIPAddresses(released))
	default:
		c.config.Recorder.Event(svc, corev1.EventTypeNormal, ReasonReleased,
			"released "+joinVIPAddresses(released))
	}
}
