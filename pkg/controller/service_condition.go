package controller

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/model/compat"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// ServiceAllocated is a condition of Services. True means that the Service has all addresses that
// it requires.
const ServiceAllocated = viprequest.ConditionAllocated

// Reasons of events and of the conditions of Services and reservations.
const (
	// ReasonAllocated (Normal) names the addresses and their pools.
	ReasonAllocated = "Allocated"
	// ReasonFailed (Warning) names the request, the obstacle and the remedy.
	ReasonFailed = "AllocationFailed"
	// ReasonNotAsWished (Warning) means that a Service has an address, but not as requested: for
	// example, another Service has one of the ports, or no pool covers the address any more.
	ReasonNotAsWished = "NotAsWished"
	// ReasonExternalIP (Warning) tells a Service that Fairlead does not serve how to ask for an address
	// of a pool in its spec.externalIPs.
	ReasonExternalIP = "ExternalIPInPool"
	// ReasonAddressChanged (Warning) names an earlier address, and the one that replaces it.
	ReasonAddressChanged = "AddressChanged"
	// ReasonNotShared (Warning) says why a Service with a share key got an address of its own.
	ReasonNotShared = "NotShared"
	// ReasonReleased (Normal) names the addresses that a Service no longer has.
	ReasonReleased = "Released"
)

// maxMessage is the length that the API server allows for the message of an event, in bytes.
const maxMessage = 1024

func listAddresses(vips []*v1alpha1.VIP) string {
	addrs := make([]string, len(vips))
	for i, vip := range vips {
		addrs[i] = vip.Spec.Address
	}
	return strings.Join(addrs, ", ")
}

// invalidCondition reports a Service with invalid fields or annotations.
func (c *Controller) invalidCondition(err error) *metav1.Condition {
	return c.serviceCondition(metav1.ConditionFalse, ReasonFailed, err.Error())
}

// truncateMessage returns a message as a printable line of limited length.
func truncateMessage(text string) string {
	return printable.Cut(printable.Line(text), maxMessage)
}

// adminRemedy matches the remedies that need more than the rights to a namespace.
var adminRemedy = regexp.MustCompile(`\b(kubectl|helm|modprobe|sysctl) |events of the VIP`)

// messageForTeam is truncateMessage for the condition of a Service, which may be all that its team can read.
func messageForTeam(text string) string {
	const whoMay = "; ask a cluster administrator if you lack the rights"
	if !adminRemedy.MatchString(text) {
		return truncateMessage(text)
	}
	return printable.Cut(printable.Line(text), maxMessage-len(whoMay)) + whoMay
}

func (c *Controller) serviceCondition(
	status metav1.ConditionStatus, code, message string,
) *metav1.Condition {
	return &metav1.Condition{Type: ServiceAllocated, Status: status, Reason: code,
		Message: messageForTeam(message), LastTransitionTime: metav1.NewTime(c.config.Now())}
}

// allocatedCondition returns the condition of a Service. A missing second family is no problem for a
// Service with PreferDualStack, so the message only mentions the family. The argument problems is
// about addresses that the Service has.
func (c *Controller) allocatedCondition(
	request viprequest.Request, vips []*v1alpha1.VIP, failures []ipam.Failure, problems []string,
) *metav1.Condition {
	if request.Invalid != nil {
		return c.invalidCondition(request.Invalid)
	}
	asked := slices.ContainsFunc(failures, func(f ipam.Failure) bool { return deniesRequest(f, request, vips) })
	text := ipam.Messages(failures)
	failed := strings.Join(append([]string{text}, request.Notices...), "; ")
	problems = slices.Concat(problems, request.Notices)
	allocated := describeAllocations(vips)
	switch {
	case request.RequireAll && len(vips) < len(request.Families):
		return c.serviceCondition(metav1.ConditionFalse, ReasonFailed,
			"RequireDualStack asks for all families or none: "+failed)
	case len(vips) == 0:
		return c.serviceCondition(metav1.ConditionFalse, ReasonFailed, failed)
	case asked, poolWait(failures) > 0:
		problems = append([]string{text}, problems...)
		fallthrough
	case len(problems) > 0:
		return c.serviceCondition(metav1.ConditionTrue, ReasonNotAsWished,
			fmt.Sprintf("%s; the Service keeps %s", strings.Join(problems, "; "),
				listAddresses(vips)))
	case text != "":
		return c.serviceCondition(metav1.ConditionTrue, ReasonAllocated, allocated+"; "+text)
	default:
		return c.serviceCondition(metav1.ConditionTrue, ReasonAllocated, allocated)
	}
}

// deniesRequest reports whether a failure concerns what the Service has asked for. An address or a pool
// of one family is no request for the other family.
func deniesRequest(failure ipam.Failure, request viprequest.Request, vips []*v1alpha1.VIP) bool {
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

// noteOpenRelay adds to the condition of a sound Service that the relay passes by NetworkPolicies.
func noteOpenRelay(condition *metav1.Condition, service types.NamespacedName, vips []*v1alpha1.VIP) {
	for _, vip := range vips {
		if found := reason.OpenRelay(vip, service.String()); found.Found() && condition.Reason == ReasonAllocated {
			condition.Message = truncateMessage(condition.Message + "; " + found.String())
			return
		}
	}
}

// noteMissingPeer adds to the condition of a sound Service that its route is left to other programs.
func noteMissingPeer(condition *metav1.Condition, vips []*v1alpha1.VIP) {
	if condition.Reason == ReasonAllocated && slices.ContainsFunc(vips, reason.LacksPeer) {
		condition.Message = truncateMessage(condition.Message + "; " + reason.NoPeer.For().String())
	}
}

// noteLosses adds to the condition of a sound Service what its settings lose together.
func noteLosses(condition *metav1.Condition, b binding, vips []*v1alpha1.VIP) {
	noted := map[reason.Finding]bool{}
	for _, vip := range vips {
		for _, f := range vip.Spec.Frontends {
			port := compat.Of(&f).At(&vip.Spec)
			for _, rule := range port.Rules(compat.Noted) {
				note := port.Explain(rule)
				if b.owns(f) && condition.Reason == ReasonAllocated && !noted[note] {
					noted[note] = true
					condition.Message = truncateMessage(condition.Message + "; " + note.String())
				}
			}
		}
	}
}

// remarksOn returns what the speakers of some VIPs remark about the forwarding of a Service.
func remarksOn(service types.NamespacedName, vips ...*v1alpha1.VIP) (out []string) {
	for _, vip := range vips {
		out = append(out, reason.RemarksOf(vip).Of(service.String()).OnSettings().Messages()...)
	}
	return slices.Compact(out) // both families may have the same remark
}

func sameRemarks(old, vip *v1alpha1.VIP) bool {
	return slices.Equal(reason.RemarksOf(old), reason.RemarksOf(vip))
}

func describeAllocations(vips []*v1alpha1.VIP) string {
	parts := make([]string, len(vips))
	for i, vip := range vips {
		parts[i] = fmt.Sprintf("%s from VIPPool %q", vip.Spec.Address, vip.Spec.Pool)
	}
	return "has " + strings.Join(parts, " and ")
}

// recordServiceEvents records events about the changes of a Service's status.
func (c *Controller) recordServiceEvents(
	svc *corev1.Service, condition *metav1.Condition, unchanged, moved bool,
	released []*v1alpha1.VIP,
) {
	if condition != nil && !unchanged {
		kind := corev1.EventTypeNormal
		if condition.Reason != ReasonAllocated {
			kind = corev1.EventTypeWarning
		}
		c.config.Recorder.Event(svc, kind, condition.Reason, condition.Message)
	}
	switch {
	case !moved || len(released) == 0:
	case condition == nil:
		c.config.Recorder.Eventf(svc, corev1.EventTypeNormal, ReasonReleased,
			"released %s: the Service is no longer one of type LoadBalancer that Fairlead serves",
			listAddresses(released))
	default:
		c.config.Recorder.Event(svc, corev1.EventTypeNormal, ReasonReleased,
			"released "+listAddresses(released))
	}
}
