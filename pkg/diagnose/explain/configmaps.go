package explain

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// notMapped returns a finding if a VIP has no ports because its entries in a ConfigMap could not be applied.
func notMapped(vip *v1alpha1.VIP) reason.Finding {
	mapped := meta.FindStatusCondition(vip.Status.Conditions, v1alpha1.VIPMapped)
	if mapped == nil || mapped.Status == metav1.ConditionTrue || len(vip.Spec.Frontends) > 0 {
		return reason.Finding{}
	}
	return reason.NotMapped.For(mapped.Message)
}

// checkConfigMaps reports the ConfigMap entries for which no VIP was created. No condition shows their problem, because
// there is no VIP to carry it.
func (c *Cluster) checkConfigMaps(p *Part, in *Installation) {
	for i := range in.ConfigMaps {
		cm := &in.ConfigMaps[i]
		if !in.mapsAddresses(cm) {
			continue
		}

		name := "ConfigMap " + cm.Namespace + "/" + cm.Name
		mappings, err := viprequest.FromConfigMap(cm.Data)
		var inConditions []string
		for _, m := range mappings {
			inConditions = append(inConditions, m.BadLines...)
			if !c.isMappedBy(m.Addr, cm) {
				p.Problems.add(name, v1alpha1.VIPReasonNotMapped, fmt.Sprintf("in key %q, %s is not mapped. To see why, run: kubectl -n %s "+
					"describe configmap %s",
					m.Keys[0], m.Addr, cm.Namespace, cm.Name))
			}
		}

		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			for _, line := range joined.Unwrap() {
				if !slices.Contains(inConditions, line.Error()) {
					p.Problems.add(name, "BadEntry", line.Error())
				}
			}
		}
	}
}

func (c *Cluster) isMappedBy(addr netip.Addr, cm *corev1.ConfigMap) bool {
	vip := c.VIP(viprequest.VIPName(addr))
	return vip != nil && slices.ContainsFunc(vip.Spec.Owners, func(o v1alpha1.Owner) bool {
		return o.Kind == v1alpha1.OwnerConfigMap && o.Namespace == cm.Namespace && o.Name == cm.Name
	})
}

// mapsAddresses reports whether the controllers' flags select a ConfigMap as a source of address mappings.
func (in *Installation) mapsAddresses(cm *corev1.ConfigMap) bool {
	for _, list := range in.controllerFlags("--vip-configmap") {
		names := strings.Split(strings.ReplaceAll(list, "$(NAMESPACE)", in.Namespace), ",")
		if slices.Contains(names, cm.Namespace+"/"+cm.Name) {
			return true
		}
	}
	selector, err := labels.Parse(in.controllerFlag("--vip-configmap-selector", ""))
	return err == nil && !selector.Empty() && selector.Matches(labels.Set(cm.Labels))
}

// DescribeConfigMaps returns a sentence that says where the controllers look for ConfigMaps that map addresses. It assumes
// the flags of the manifests if the Deployment is unknown.
func (in *Installation) DescribeConfigMaps() string {
	places, selector := in.controllerFlags("--vip-configmap"), in.controllerFlag("--vip-configmap-selector", "")
	if len(in.Deployments) == 0 {
		places, selector = []string{in.Namespace + "/fairlead-vips"}, "fairlead.dev/vips=true"
	}
	if selector != "" {
		places = append(places, fmt.Sprintf("those with the label %s in namespace %s", selector, in.Namespace))
	}
	if len(places) == 0 {
		return "Fairlead reads no ConfigMaps, because the controller's flag --vip-configmap is not set"
	}
	return "Fairlead reads only these ConfigMaps: " + strings.ReplaceAll(strings.Join(places, ", and "), "$(NAMESPACE)", in.Namespace)
}
