package viprequest

import (
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// unreadRequest names the first annotation or label of a Service that seems to request a pool or an address, but that
// Fairlead never reads: its key is misspelled, or belongs to an unsupported load balancer. It returns "" if there is none.
func unreadRequest(svc *corev1.Service) string {
	for _, name := range slices.Sorted(maps.Keys(svc.Annotations)) {
		if remedyFor(name) != "" && meansPoolOrAddress(name) {
			return "annotation " + name
		}
	}
	for _, name := range slices.Concat(poolFields, addressFields) {
		if svc.Labels[name] != "" {
			return "label " + name
		}
	}
	return ""
}

// meansPoolOrAddress reports whether a load balancer's annotation resembles one that requests a pool or an address.
func meansPoolOrAddress(name string) bool {
	domain, key := splitKey(name)
	key = strings.ToLower(key)
	resembles := func(known string) bool {
		if Similar(name, known) || counterparts[key] == known {
			return true
		}
		return isOwn(name) && Similar(v1alpha1.GroupName+"/"+key, known)
	}
	isOpenELBPool := strings.HasPrefix(domain, "eip.")
	return isOpenELBPool || strings.Contains(key, "pool") || slices.ContainsFunc(slices.Concat(poolFields, addressFields), resembles)
}
