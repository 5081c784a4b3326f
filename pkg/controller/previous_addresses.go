package controller

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
	"github.com/fairlead/fairlead/pkg/model/iprange"
)

// claimedAddresses returns the addresses that a Service had before or requests now. A Service that would take any
// address gets these only if its pool has no other, even if it is older. svc may be nil.
func (c *Controller) claimedAddresses(svc *corev1.Service) []netip.Addr {
	if svc == nil || !c.config.Rules.Ours(svc) {
		return previousAddresses(svc)
	}
	request, _ := c.config.Rules.Request(svc) // a valid address is claimed even if another value is invalid
	return slices.AppendSeq(previousAddresses(svc), maps.Values(request.Addresses))
}

// previousAddresses returns the address that a Service had in each of its families: by its status, or else by its
// annotation. The Service may be nil.
func previousAddresses(svc *corev1.Service) (previous []netip.Addr) {
	if svc == nil || svc.Spec.Type != corev1.ServiceTypeLoadBalancer {
		return nil
	}
	known := slices.Concat(publishedAddresses(svc), annotatedAddresses(svc))
	for _, family := range []iprange.Family{iprange.IPv4, iprange.IPv6} {
		if addr := firstOfFamily(known, family); addr.IsValid() {
			previous = append(previous, addr)
		}
	}
	return previous
}

// firstOfFamily returns the first address of a family, or an invalid address.
func firstOfFamily(addrs []netip.Addr, family iprange.Family) netip.Addr {
	for _, addr := range addrs {
		if iprange.FamilyOf(addr) == family {
			return addr
		}
	}
	return netip.Addr{}
}

// previousAddressesToRemember returns the earlier addresses of the Service's families that a new status lacks. The annotation
// keeps them, because the pool of one family may come long after that of the other.
func previousAddressesToRemember(svc *corev1.Service, entries []corev1.LoadBalancerIngress) (kept []string) {
	for _, addr := range previousAddresses(svc) {
		wanted := slices.Contains(svc.Spec.IPFamilies, viprequest.FamilyOf(addr))
		if wanted && !firstOfFamily(ingressAddresses(entries), iprange.FamilyOf(addr)).IsValid() {
			kept = append(kept, addr.String())
		}
	}
	return kept
}

// remainingPoolWait returns how long a Service still waits for the pool of an earlier address, or 0.
func remainingPoolWait(failures []ipam.Failure) (left time.Duration) {
	for _, failure := range failures {
		left = max(left, failure.RetryAfter)
	}
	return left
}

// withOldIngressOfMissingFamilies returns the new entries of a Service that waits for a pool, and the old ones of the other families.
// Clients and DNS go on using those addresses, and no other Service gets them.
func withOldIngressOfMissingFamilies(entries, old []corev1.LoadBalancerIngress) []corev1.LoadBalancerIngress {
	present := ingressAddresses(entries)
	for _, entry := range old {
		addr, err := netip.ParseAddr(entry.IP)
		if err == nil && !firstOfFamily(present, iprange.FamilyOf(addr)).IsValid() {
			entries = append(entries, entry)
		}
	}
	return entries
}

// describeAddressChanges names each earlier address of a Service that a new status replaces.
func describeAddressChanges(svc *corev1.Service, entries []corev1.LoadBalancerIngress) (texts []string) {
	known := slices.Concat(publishedAddresses(svc), annotatedAddresses(svc))
	for _, addr := range ingressAddresses(entries) {
		if old := firstOfFamily(known, iprange.FamilyOf(addr)); old.IsValid() && !slices.Contains(known, addr) {
			texts = append(texts, fmt.Sprintf("the Service's address changed to %s from %s. Update DNS records and firewalls, or request "+
				"the previous address with the annotation %s", addr, old, viprequest.AnnotationAddresses))
		}
	}
	return texts
}

// onlyRemovesAddress reports whether a new status only leaves out an address that the annotation keeps.
func onlyRemovesAddress(svc *corev1.Service, entries []corev1.LoadBalancerIngress) bool {
	published := publishedAddresses(svc)
	return len(entries) < len(published) && slices.Equal(published, annotatedAddresses(svc))
}
