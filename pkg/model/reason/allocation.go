package reason

import (
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// Several remedies end with a new address for the Service. The way to get one depends on the Service, which speakers do
// not read. So these remedies contain the step requestAddress, which is safe for every Service: it keeps its old address
// until the new one is allocated. Allocation replaces that step if the objects show a better one.
const (
	requestAddress  = "request another address with the Service's annotation fairlead.dev/addresses"
	recreateService = "recreate the Service"
)

// outsideAllSubnets is part of the sentence of OutsideSubnets in a cluster.
const outsideAllSubnets = "outside the subnets of all nodes"

// Allocation has the objects that decide how a Service gets another address. Only VIP is required.
type Allocation struct {
	VIP     *v1alpha1.VIP
	Service *corev1.Service
	// Pool is the pool that allocated the VIP.
	Pool *v1alpha1.VIPPool
	// AddressField names the field or annotation in which the Service requests a static IP. RequestedPool is the pool
	// that it requests.
	AddressField, RequestedPool string
}

// Advise returns a finding about the VIP with the remedy that suits the Service and the pool. The code stays the same.
func (a Allocation) Advise(found Finding) Finding {
	if found.Reason == NoCandidate && a.hasLeftPool() && a.isOutsideSubnets() {
		return LeftPool.For(a.VIP.Spec.Pool).WithRemedy(Quoted.Quoting("", a.RemedyOutsidePool()))
	}
	if quoted, is := found.details.(quotation); is {
		found.details = quotation{a.ChooseStep(quoted.sentence), a.ChooseStep(quoted.remedy)}
	} else if remedy := found.Remedy(); a.ChooseStep(remedy) != remedy {
		return found.WithRemedy(Quoted.Quoting("", a.ChooseStep(remedy)))
	}
	return found
}

// ChooseStep returns a message in which the general advice on getting another address is replaced by the best step.
func (a Allocation) ChooseStep(message string) string {
	if !strings.Contains(message, requestAddress) {
		return message
	}
	return strings.ReplaceAll(message, requestAddress, a.step())
}

// RemedyOutsidePool returns the remedy for an address that is no longer in its pool. Unless the address is known to be
// unusable, clients may depend on it, so the advice to keep it comes first.
func (a Allocation) RemedyOutsidePool() string {
	remedy := a.step()
	switch {
	case !a.isUnusable():
		remedy = "to keep the address, " + a.howToKeep() + ". To give it up, " + remedy
	case a.Pool != nil && a.configMap() == "" && !HasFreeAddress(a.Pool, familyOf(a.VIP)):
		remedy = "add free addresses to the pool's spec.addresses, then " + remedy
	}
	if a.step() == recreateService {
		remedy += ". To move all such Services, change their static IPs first, then set spec.reclaim of the VIPPool to Reassign"
	}
	return remedy
}

func (a Allocation) howToKeep() string {
	if a.Pool == nil || a.Pool.DeletionTimestamp != nil {
		return "create a VIPPool that contains it"
	}
	addr, _ := netip.ParseAddr(a.VIP.Spec.Address)    // the API server has validated the address
	excluded, _ := iprange.Parse(a.Pool.Spec.Exclude) // the pool's condition reports invalid entries
	listed, _ := iprange.Parse(a.Pool.Spec.Addresses)
	switch {
	case excluded.Contains(addr):
		return "take it out of the pool's spec.exclude"
	case listed.Contains(addr) && listed.Avoiding(iprange.AvoidBuggy).Contains(addr):
		return "put the routers' addresses into the pool's spec.exclude, and then set spec.avoidGatewayIPs to false"
	case listed.Contains(addr):
		return "set the pool's spec.avoidBuggyIPs to false"
	}
	return "add it to the pool's spec.addresses again"
}

// step returns the best way for the Service to get another address.
func (a Allocation) step() string {
	switch configMap := a.configMap(); {
	case configMap != "":
		return "change the address in ConfigMap " + configMap
	case a.AddressField != "":
		return "request another address in the Service's " + a.AddressField
	case !a.isSafeToRecreate():
		return requestAddress
	case a.Pool.Spec.Reclaim == v1alpha1.ReclaimReassign:
		return "wait for the pool to reassign the Service's address"
	}
	return recreateService
}

// configMap returns the ConfigMap that assigns the VIP to the Service, or "". Without a Service, it returns the
// ConfigMap that owns the VIP, unless a Service has also requested the VIP itself.
func (a Allocation) configMap() (name string) {
	for _, owner := range a.VIP.Spec.Owners {
		if owner.Kind == v1alpha1.OwnerConfigMap {
			name = owner.Namespace + "/" + owner.Name
		}
	}
	for i := range a.VIP.Spec.Frontends {
		if f := &a.VIP.Spec.Frontends[i]; a.Service == nil || belongsTo(f, a.Service) {
			if f.ConfigMap == "" {
				return ""
			}
			name = f.ConfigMap
		}
	}
	return name
}

// isSafeToRecreate reports whether a Service without a static IP loses no working address when it is deleted, and gets
// a new address when it is created again.
func (a Allocation) isSafeToRecreate() bool {
	if a.Service == nil || len(a.Service.Status.LoadBalancer.Ingress) != 1 || !HasFreeAddress(a.Pool, familyOf(a.VIP)) {
		return false
	}
	isAutomatic := a.RequestedPool == "" && (a.Pool.Spec.AutoAssign == nil || *a.Pool.Spec.AutoAssign)
	isDown := meta.IsStatusConditionFalse(a.VIP.Status.Conditions, v1alpha1.VIPHeld) && !LacksPeer(a.VIP)
	mayUsePool := isAutomatic || a.RequestedPool == a.Pool.Name
	return isDown && a.isUnusable() && mayUsePool
}

// HasFreeAddress reports whether a pool can allocate an address of an IP family. The pool may be nil.
func HasFreeAddress(pool *v1alpha1.VIPPool, family corev1.IPFamily) bool {
	if pool == nil || !meta.IsStatusConditionTrue(pool.Status.Conditions, v1alpha1.PoolReady) {
		return false
	}
	usage := pool.Status.IPv4
	if family == corev1.IPv6Protocol {
		usage = pool.Status.IPv6
	}
	return usage != nil && usage.Available != "0"
}

// hasLeftPool reports whether the address is no longer in its pool. An invalid pool contains no addresses either, but
// then the pool must be corrected.
func (a Allocation) hasLeftPool() bool {
	if a.Pool != nil {
		if ready := meta.FindStatusCondition(a.Pool.Status.Conditions, v1alpha1.PoolReady); ready != nil && ready.Reason == v1alpha1.PoolReasonInvalid {
			return false
		}
	}
	return a.VIP.Spec.Pool != "" && meta.IsStatusConditionFalse(a.VIP.Status.Conditions, v1alpha1.VIPCovered)
}

// isUnusable reports whether the address itself is the VIP's problem, so that only another address helps.
func (a Allocation) isUnusable() bool {
	return a.isOutsideSubnets() || meta.IsStatusConditionTrue(a.VIP.Status.Conditions, v1alpha1.VIPConflict)
}

// isOutsideSubnets reports whether a speaker has found no node in the VIP's subnet. The code NoCandidate also stands for
// other causes, so only the message shows that. If a speaker words it differently, its own remedy is shown.
func (a Allocation) isOutsideSubnets() bool {
	held := meta.FindStatusCondition(a.VIP.Status.Conditions, v1alpha1.VIPHeld)
	return held != nil && held.Reason == NoCandidate.Code && strings.Contains(held.Message, outsideAllSubnets)
}

func belongsTo(f *v1alpha1.Frontend, service *corev1.Service) bool {
	return f.Service.Namespace == service.Namespace && f.Service.Name == service.Name
}
