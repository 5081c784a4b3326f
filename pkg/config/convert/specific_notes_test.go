package convert

import (
	"slices"
	"strings"
	"testing"
)

func TestKnownFieldsWithoutAConversionNameTheirReplacement(t *testing.T) {
	const metallb = `{apiVersion: metallb.io/v1beta1, kind: IPAddressPool, metadata: {name: a}, spec: {addresses: [192.0.2.0/28]}}
---
apiVersion: metallb.io/v1beta1
metadata: {name: a}
`
	const kubeVIP = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec:\n  containers:\n  - image: kube-vip\n    "
	for _, tc := range []struct{ input, field, replacement string }{
		{metallb + "kind: BGPAdvertisement\nspec: {asPathPrepend: 3}", "spec.asPathPrepend", "spec.communities"},
		{metallb + "kind: L2Advertisement\nspec: {preferredNodeSelectors: [{weight: 50, preference: {matchLabels: {a: b}}}]}",
			"spec.preferredNodeSelectors", "spec.preferredNodes"},
		{kubeVIP + "env: [{name: lb_enable, value: 'true'}]", "env.lb_enable", "controlPlane"},
		{kubeVIP + "args: [--enableLoadBalancer]", "args.--enableLoadBalancer", "controlPlane"},
	} {
		result, err := Convert(Input{Name: "the test", YAML: []byte(tc.input)})
		if err != nil {
			t.Fatal(err)
		}
		notes := slices.DeleteFunc(result.Notes, func(n Note) bool { return !strings.HasPrefix(n.Field, tc.field) })
		if len(notes) != 1 || !strings.Contains(notes[0].Remedy, tc.replacement) {
			t.Errorf("%s: notes %q, want one with %s", tc.field, notes, tc.replacement)
		}
	}
}
