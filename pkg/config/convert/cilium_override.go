package convert

import (
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// ciliumPeer identifies a peer in a CiliumBGPClusterConfig, by the names of the BGP instance and of the peer.
type ciliumPeer struct{ instance, name string }

// ciliumSources returns the source addresses that CiliumBGPNodeConfigOverrides set for each peer. Such an object has
// the name of the Kubernetes node to which it applies.
func ciliumSources(objects []*object) map[ciliumPeer][]*node {
	sources := map[ciliumPeer][]*node{}
	for _, o := range ofKind(objects, "CiliumBGPNodeConfigOverride") {
		for _, instance := range o.get("spec.bgpInstances").items() {
			name := instance.get("name").text()
			instance.get("routerID").noEquivalent(remedyID)
			for _, peer := range instance.get("peers").items() {
				key := ciliumPeer{name, peer.get("name").text()}
				if source := peer.get("localAddress"); source.isSet() {
					sources[key] = append(sources[key], source)
				}
			}
		}
	}
	return sources
}

// bySource splits a peer into one draft for each node that overrides the source address, and one for all other nodes.
func (d peerDraft) bySource(sources []*node) []peerDraft {
	if len(sources) == 0 {
		return []peerDraft{d}
	}

	forHostnames := func(operator metav1.LabelSelectorOperator, names ...string) peerDraft {
		var selector metav1.LabelSelector
		if len(d.nodes) > 0 { // Cilium allows only one node selector
			selector = *d.nodes[0].DeepCopy()
		}
		selector.MatchExpressions = append(selector.MatchExpressions,
			metav1.LabelSelectorRequirement{Key: corev1.LabelHostname, Operator: operator, Values: names})
		out := d
		out.nodes = []metav1.LabelSelector{selector}
		return out
	}

	var names []string
	var drafts []peerDraft
	for _, source := range sources {
		name := source.object().Name
		own := forHostnames(metav1.LabelSelectorOpIn, name)
		own.name = d.name + "-" + name
		own.source = source
		own.sourceInterface = nil
		names = append(names, name)
		drafts = append(drafts, own)
	}

	return slices.Insert(drafts, 0, forHostnames(metav1.LabelSelectorOpNotIn, names...))
}
