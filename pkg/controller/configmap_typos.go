package controller

import (
	"errors"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/controller/ipam"
)

// withUnplacedLines adds the lines with an invalid address to the mappings of a ConfigMap. A typo in an address is no decision to
// release it, so such a line stays on the VIPs that already serve what the line maps, and its error says so.
func withUnplacedLines(
	mappings []viprequest.Mapping, invalid []error, configMap types.NamespacedName, own []*v1alpha1.VIP,
) []viprequest.Mapping {
	for _, err := range invalid {
		line, isLine := errors.AsType[*viprequest.LineError](err)
		if !isLine || line.Unplaced == nil {
			continue
		}
		for _, vip := range own {
			addr, valid := ipam.AddressOf(vip)
			if !valid || !servesLine(vip, configMap, line.Unplaced) {
				continue
			}
			line.Remedy += fmt.Sprintf(". Until you correct or remove the line, it still applies to %s", addr)
			i := slices.IndexFunc(mappings, func(m viprequest.Mapping) bool { return m.Addr == addr })
			if i < 0 {
				i = len(mappings)
				mappings = append(mappings, viprequest.Mapping{Addr: addr, Keys: line.Unplaced.Keys, EmptyValue: line.Unplaced.EmptyValue})
			}
			for _, target := range line.Unplaced.Targets {
				if !slices.ContainsFunc(mappings[i].Targets, func(t viprequest.Target) bool { return t.Service == target.Service }) {
					mappings[i].Targets = append(mappings[i].Targets, target)
				}
			}
		}
	}
	return mappings
}

// servesLine reports whether a VIP of a ConfigMap has the Service of a line, or for an empty line has all ports open.
func servesLine(vip *v1alpha1.VIP, configMap types.NamespacedName, line *viprequest.Mapping) bool {
	if !line.EmptyValue {
		return slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool {
			return keyOfReference(f.Service) == line.Targets[0].Service
		})
	}
	return slices.ContainsFunc(vip.Spec.Owners, func(o v1alpha1.Owner) bool {
		return o.OpenPorts && ipam.RequesterOfOwner(o) == ipam.ConfigMap(configMap)
	})
}

// mappedBefore returns the frontends that a VIP has for a Service of a ConfigMap.
func mappedBefore(vip *v1alpha1.VIP, configMap, service types.NamespacedName) []v1alpha1.Frontend {
	return slices.DeleteFunc(slices.Clone(vip.Spec.Frontends), func(f v1alpha1.Frontend) bool {
		return f.ConfigMap != configMap.String() || keyOfReference(f.Service) != service
	})
}
