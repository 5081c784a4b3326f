package viprequest

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// Annotations of a Service.
const (
	// AnnotationAddresses requests at most one IPv4 and one IPv6 address, separated by a comma.
	AnnotationAddresses = v1alpha1.GroupName + "/addresses"
	// AnnotationPool requests addresses of one VIPPool.
	AnnotationPool = v1alpha1.GroupName + "/pool"
	// AnnotationShareKey allows the Service to share its addresses with Services that have the
	// same key and different ports.
	AnnotationShareKey = v1alpha1.GroupName + "/share-key"
	// AnnotationShareNamespaces lists further namespaces, separated by commas. The Service shares
	// its addresses with Services in these namespaces. "*" means all namespaces.
	AnnotationShareNamespaces = v1alpha1.GroupName + "/share-namespaces"
	// AnnotationAllocated lists the addresses that the controller allocated to the Service. Backups keep annotations
	// but not the status, so this lets a restored Service get its addresses back if they are free.
	AnnotationAllocated = v1alpha1.GroupName + "/allocated-addresses"
)

// Conditions of a Service.
const (
	// ConditionAllocated is True if the Service has all addresses that it requires.
	ConditionAllocated = v1alpha1.GroupName + "/Allocated"
	// ConditionReachable exists only while clients cannot reach the Service. Its status is False, and its message gives
	// the cause and the fix.
	ConditionReachable = v1alpha1.GroupName + "/Reachable"
	// ConditionReconciled exists only while the controller keeps failing to apply the Service: status False, with the error.
	ConditionReconciled = v1alpha1.GroupName + "/Reconciled"
)

// Annotations of other load balancers. Fairlead reads them unless you set `--foreign-annotations=false`. MetalLB and
// Cilium renamed their annotations, and both names work.
const (
	metalLBAddresses     = "metallb.io/loadBalancerIPs"                // like AnnotationAddresses
	metalLBPool          = "metallb.io/address-pool"                   // like AnnotationPool
	metalLBShareKey      = "metallb.io/allow-shared-ip"                // like AnnotationShareKey
	metalLBOldAddresses  = "metallb.universe.tf/loadBalancerIPs"       // like AnnotationAddresses
	metalLBOldPool       = "metallb.universe.tf/address-pool"          // like AnnotationPool
	metalLBOldShareKey   = "metallb.universe.tf/allow-shared-ip"       // like AnnotationShareKey
	kubeVIPAddresses     = "kube-vip.io/loadbalancerIPs"               // like AnnotationAddresses
	kubeVIPEgress        = "kube-vip.io/egress"                        // like AnnotationEgress
	kubeVIPEgressAllowed = "kube-vip.io/egress-allowed-networks"       // limits kube-vip.io/egress to some destinations
	kubeVIPEgressDenied  = "kube-vip.io/egress-denied-networks"        // excludes some destinations from kube-vip.io/egress
	kubeVIPEgressPorts   = "kube-vip.io/egress-destination-ports"      // has no equivalent, so kube-vip.io/egress does not apply
	ciliumAddresses      = "lbipam.cilium.io/ips"                      // like AnnotationAddresses
	ciliumShareKey       = "lbipam.cilium.io/sharing-key"              // like AnnotationShareKey
	ciliumNamespaces     = "lbipam.cilium.io/sharing-cross-namespace"  // like AnnotationShareNamespaces
	ciliumOldAddresses   = "io.cilium/lb-ipam-ips"                     // like AnnotationAddresses
	ciliumOldShareKey    = "io.cilium/lb-ipam-sharing-key"             // like AnnotationShareKey
	ciliumOldNamespaces  = "io.cilium/lb-ipam-sharing-cross-namespace" // like AnnotationShareNamespaces
)

// specAddress is the field of a Service that requests an address without an annotation.
const specAddress = "spec.loadBalancerIP"

// Each of these lists names the annotations and fields of a Service that request the same thing, in order of
// precedence: the first one that has a value is used.
var (
	addressFields = []string{AnnotationAddresses, metalLBAddresses, metalLBOldAddresses,
		kubeVIPAddresses, specAddress, ciliumAddresses, ciliumOldAddresses}
	poolFields     = []string{AnnotationPool, metalLBPool, metalLBOldPool}
	shareKeyFields = []string{AnnotationShareKey, metalLBShareKey, metalLBOldShareKey,
		ciliumShareKey, ciliumOldShareKey}
	namespaceFields = []string{AnnotationShareNamespaces, ciliumNamespaces, ciliumOldNamespaces}
)

// serviceFields has one list for each annotation that users set on a Service. Each list starts with Fairlead's name,
// followed by the equivalents in other load balancers.
var serviceFields = [][]string{
	addressFields, poolFields, shareKeyFields, namespaceFields, {AnnotationBackend}, {AnnotationBackendPort}, {AnnotationBackendNodes},
	{AnnotationForwarding}, {AnnotationScheduler}, {AnnotationHealthCheck}, {AnnotationProxyProtocol}, {AnnotationPortRanges},
	{AnnotationEgress, kubeVIPEgress, kubeVIPEgressAllowed, kubeVIPEgressDenied, kubeVIPEgressPorts},
}

// ownKeys are Fairlead's annotation keys. foreignKeys are the keys of other load balancers, which are read only if
// Rules.Foreign is set.
var (
	ownKeys     = slices.DeleteFunc(slices.Concat(serviceFields...), func(name string) bool { return ownKeyFor(name) != name })
	foreignKeys = slices.DeleteFunc(slices.Concat(serviceFields...), func(name string) bool { return name == specAddress || ownKeyFor(name) == name })
)

// ownKeyFor returns Fairlead's annotation key for a name in serviceFields. It panics for any other name.
func ownKeyFor(name string) string {
	i := slices.IndexFunc(serviceFields, func(fields []string) bool { return slices.Contains(fields, name) })
	return serviceFields[i][0]
}

// fieldValue is a value of a Service, with the name of its field.
type fieldValue struct{ value, field string }

// from reports whether the value comes from one of the named annotations.
func (f fieldValue) from(names ...string) bool {
	return slices.Contains(names, strings.TrimPrefix(f.field, "annotation "))
}

// requestFields are the values that a Service requests.
type requestFields struct {
	addresses, pool, shareKey, shareNamespaces fieldValue
	// notices are warnings about values that have no effect.
	notices []string
}

// annotations reads the requested values. Fairlead's own annotations take precedence over the
// annotations of other load balancers.
func (r Rules) annotations(svc *corev1.Service) (f requestFields) {
	first := func(names []string) (found fieldValue) {
		for _, name := range names {
			v := fieldValue{annotation(svc, name), "annotation " + name}
			if name == specAddress {
				v = fieldValue{strings.TrimSpace(svc.Spec.LoadBalancerIP), name}
			}
			switch {
			case v.value == "", !r.Foreign && slices.Contains(foreignKeys, name):
			case found.value == "":
				found = v
			case !hasAll(found.value, v.value):
				f.addNotice(v, "has no effect", found.field+" takes precedence. Set both to the same value, or remove the one that has no effect")
			}
		}
		return found
	}

	f.addresses = first(addressFields)
	f.pool = first(poolFields)
	f.shareKey = first(shareKeyFields)
	f.shareNamespaces = first(namespaceFields)
	f.adaptCilium(svc)
	return f
}

func (f *requestFields) addNotice(v fieldValue, problem, remedy string) {
	f.notices = append(f.notices, (&Error{v.field, v.value, problem, remedy}).Error())
}

// splitList splits a list at its commas.
func splitList(list string) (out []string) {
	for item := range strings.SplitSeq(list, ",") {
		item = strings.TrimSpace(item)
		if item != "" {
			out = append(out, item)
		}
	}
	return out
}

// hasAll reports whether a list has all items of another list.
func hasAll(list, other string) bool {
	have := splitList(list)
	return !slices.ContainsFunc(splitList(other), func(item string) bool { return !slices.Contains(have, item) })
}

// readSharing reads the conditions under which the Service shares its addresses. MetalLB's sharing key applies across
// namespaces only if Rules.ForeignSharing is set. Otherwise it applies within the namespace, like Fairlead's own key.
// The reason is that keys are easy to guess, and another tenant who joined the address could get a TLS certificate for
// the Service's host name.
func (r *Request) readSharing(svc *corev1.Service, f requestFields, foreignSharing bool) {
	if foreignSharing && f.shareKey.from(metalLBShareKey, metalLBOldShareKey) {
		f.shareNamespaces.value = everyNamespace
	}
	if f.shareKey.value == "" && f.shareNamespaces.value == "" {
		return
	}

	r.Reject(AnnotationShareKey, f.shareKey.checkLength())
	r.Reject(AnnotationShareNamespaces, f.shareNamespaces.checkLength())
	if wasRemoved(svc.Spec.Selector) && svc.Spec.ExternalTrafficPolicy == corev1.ServiceExternalTrafficPolicyLocal {
		r.Reject(specSelector, r.tooLarge)
	}

	r.sharing = v1alpha1.Share{Key: f.shareKey.value, Backends: localBackends(svc), Namespaces: splitList(f.shareNamespaces.value)}
	slices.Sort(r.sharing.Namespaces)
	if f.shareKey.value == "" {
		r.Reject(missingOrMisspelled(svc, AnnotationShareKey), &Error{f.shareNamespaces.field, f.shareNamespaces.value, "has no effect",
			"add annotation " + AnnotationShareKey + ", with the same key on all Services that share the address"})
		return
	}
	r.Share = new(r.sharing)
}

const everyNamespace = "*"

// maxSelector is the length above which a selector is replaced by its hash.
const maxSelector = 256

// localBackends returns a text that identifies the pods of a Service with externalTrafficPolicy Local, and "" for any
// other Service. Two Services can share an address only if their texts are equal. A Service without a selector gets a
// unique text, because no other Service is known to have the same backends.
func localBackends(svc *corev1.Service) string {
	switch {
	case svc.Spec.ExternalTrafficPolicy != corev1.ServiceExternalTrafficPolicyLocal:
		return ""
	case len(svc.Spec.Selector) == 0:
		return "endpoints of " + svc.Namespace + "/" + svc.Name
	}
	selector := labels.FormatLabels(svc.Spec.Selector)
	if len(selector) > maxSelector { // a long selector would bloat the VIP object, which repeats it for every port
		selector = fmt.Sprintf("sha256 %x", sha256.Sum256([]byte(selector)))
	}
	return svc.Namespace + ": " + selector
}

// Disagreement explains why the frontends of two different Services cannot share an address, or returns "" if they can.
// The text is shown to the owner of the first Service (a). So it must not reveal the name or the sharing key of the
// second Service (b) if that is in another namespace and does not share its address with the first one's namespace.
func Disagreement(a, b v1alpha1.Frontend) string {
	allows := func(share *v1alpha1.Share, namespace string) bool {
		return slices.Contains(share.Namespaces, namespace) ||
			slices.Contains(share.Namespaces, everyNamespace)
	}

	other := "Service " + b.Service.Namespace + "/" + b.Service.Name
	hidden := a.Service.Namespace != b.Service.Namespace &&
		(b.Share == nil || !allows(b.Share, a.Service.Namespace))
	if hidden {
		other = "a Service of another namespace"
	}

	switch {
	case a.Overlaps(&b) && a.IsRange():
		return other + " already uses a port of the range " + a.Ports()
	case a.Overlaps(&b):
		return other + " already uses port " + PortString(a)
	case b.Share == nil:
		return other + " does not share the address, because it has no annotation " + AnnotationShareKey
	case hidden:
		return other + " uses the address and does not share it with this namespace. Both Services need the annotation " + AnnotationShareNamespaces
	case a.Share == nil:
		return "sharing the address with " + other + " requires annotation " + AnnotationShareKey +
			" \"" + b.Share.Key + "\""
	case a.Share.Key != b.Share.Key:
		return other + " shares the address with the key \"" + b.Share.Key + "\", not \"" +
			a.Share.Key + "\""
	case a.Service.Namespace != b.Service.Namespace && !allows(a.Share, b.Service.Namespace):
		return other + " is in another namespace. Both Services need the annotation " +
			AnnotationShareNamespaces
	case a.Share.Backends != b.Share.Backends:
		return describeLocalSharing(a.Share, b.Share, other)
	}
	return ""
}

// describeLocalSharing says why externalTrafficPolicy Local keeps two Services from sharing an address.
func describeLocalSharing(a, b *v1alpha1.Share, other string) string {
	difference := "selector or namespace"
	if a.Backends == "" || b.Backends == "" {
		difference = "policy"
	}
	return "Services with externalTrafficPolicy Local can share an address only if they have the same selector and traffic policy, but " +
		other + " has a different " + difference + ". Set externalTrafficPolicy to Cluster on both. To preserve client IPs, set the annotation " +
		AnnotationForwarding + "=Transparent"
}
