package oldest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/cel-go/cel"
	admissionv1 "k8s.io/api/admission/v1"
	registration "k8s.io/api/admissionregistration/v1"
	"k8s.io/apiextensions-apiserver/pkg/apiserver/schema"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apiserver/pkg/admission"
	plugin "k8s.io/apiserver/pkg/admission/plugin/cel"
	limits "k8s.io/apiserver/pkg/apis/cel"
	"k8s.io/apiserver/pkg/cel/environment"
	"sigs.k8s.io/yaml"
)

// selectorPolicy evaluates the policy fairlead-selectors.
type selectorPolicy struct {
	spec     registration.ValidatingAdmissionPolicySpec
	compiler *plugin.CompositedCompiler
	filters  map[string]plugin.Filter // by expression
}

func newSelectorPolicy(t *testing.T) *selectorPolicy {
	t.Helper()
	text, err := os.ReadFile("../../manifests/base/policy-selectors.yaml")
	if err != nil {
		t.Fatal(err)
	}
	document, _, _ := strings.Cut(string(text), "\n---\n")
	var policy registration.ValidatingAdmissionPolicy
	if err := yaml.UnmarshalStrict([]byte(document), &policy); err != nil {
		t.Fatal(err)
	}
	compiler, err := plugin.NewCompositedCompiler(environment.MustBaseEnvSet(environment.DefaultCompatibilityVersion(), true))
	if err != nil {
		t.Fatal(err)
	}
	for _, variable := range policy.Spec.Variables { // TestPoliciesCompile reports errors
		compiler.CompileAndStoreVariable(expression{variable.Name, variable.Expression, cel.AnyType},
			plugin.OptionalVariableDeclarations{}, environment.NewExpressions)
	}
	return &selectorPolicy{policy.Spec, compiler, map[string]plugin.Filter{}}
}

// rejection returns the policy's message for a write, or "" if the policy allows the write. oldSpec is empty for a new object.
// An expression that cannot be evaluated fails the test, because the API server would silently skip the policy.
func (p *selectorPolicy) rejection(t *testing.T, user, spec, oldSpec string) string {
	t.Helper()
	objects := &admission.VersionedAttributes{VersionedObject: &unstructured.Unstructured{Object: objectWith(t, spec)}}
	if oldSpec != "" {
		objects.VersionedOldObject = &unstructured.Unstructured{Object: objectWith(t, oldSpec)}
	}
	request := &admissionv1.AdmissionRequest{}
	request.UserInfo.Username = user
	evaluate := func(text string, output *cel.Type) any {
		if p.filters[text] == nil {
			p.filters[text] = p.compiler.Compile([]plugin.ExpressionAccessor{expression{"", text, output}},
				plugin.OptionalVariableDeclarations{StrictCost: true}, environment.NewExpressions)
		}
		results, _, err := p.filters[text].ForInput(t.Context(), objects, request, plugin.OptionalVariableBindings{}, nil, limits.RuntimeCELCostBudget)
		if err != nil || results[0].Error != nil {
			t.Fatalf("cannot evaluate %s for %.200s: %v %v", text, spec, err, results)
		}
		return results[0].EvalResult.Value()
	}
	for _, condition := range p.spec.MatchConditions {
		if evaluate(condition.Expression, cel.BoolType) == false {
			return ""
		}
	}
	for _, validation := range p.spec.Validations {
		if evaluate(validation.Expression, cel.BoolType) == false {
			return fmt.Sprint(evaluate(validation.MessageExpression, cel.StringType))
		}
	}
	return ""
}

// selectorFields has a spec for each field with a selector. SELECTOR stands for the selector.
var selectorFields = map[string]string{
	"nodeSelector":                      "nodeSelector: SELECTOR",
	"namespaceSelectors":                "namespaceSelectors: [{}, SELECTOR]",
	"serviceSelectors":                  "serviceSelectors: [SELECTOR]",
	"preferredNodes[].nodeSelector":     "preferredNodes: [{weight: 1, nodeSelector: SELECTOR}]",
	"backends.nodeSelector":             "backends: {kind: Nodes, nodeSelector: SELECTOR}",
	"frontends[].backends.nodeSelector": "frontends: [{port: 1}, {port: 2, backends: {kind: Pods}}, {port: 3, backends: {nodeSelector: SELECTOR}}]",
}

func TestSelectorPolicyAgreesWithTheParser(t *testing.T) {
	prefix := strings.Repeat("a.", 126) + "a" // the longest valid one
	policy := newSelectorPolicy(t)
	for selector, want := range map[string]string{
		"{}": "",
		"{matchLabels: {}, matchExpressions: []}":                                                                       "",
		"{matchLabels: {kubernetes.io/hostname: n-1.a_B, empty: ''}}":                                                   "",
		"{matchLabels: {" + prefix + "/" + strings.Repeat("k", 63) + ": " + strings.Repeat("v", 63) + "}}":              "",
		"{matchLabels: {a: b}, matchExpressions: [{key: a, operator: NotIn, values: [c]}, {key: d, operator: Exists}]}": "",
		"{matchExpressions: [{key: a, operator: In, values: ['']}, {key: a, operator: DoesNotExist, values: []}]}":      "",

		"{matchExpressions: [{key: zone, operator: in, values: [a]}]}":             `"in" is not a valid operator`,
		"{matchExpressions: [{key: zone, operator: In}]}":                          "operator In needs values",
		"{matchExpressions: [{key: zone, operator: NotIn, values: []}]}":           "operator NotIn needs values",
		"{matchExpressions: [{key: zone, operator: Exists, values: [a]}]}":         "operator Exists does not allow values",
		"{matchExpressions: [{key: zone, operator: In, values: [a, 'b,c']}]}":      `"b,c" is not a valid label value`,
		"{matchExpressions: [{key: '', operator: Exists}]}":                        `"" is not a valid label key`,
		"{matchLabels: {'zone=a': b}}":                                             `"zone=a" is not a valid label key`,
		"{matchLabels: {Example.com/zone: a}}":                                     "is not a valid label key",
		"{matchLabels: {a" + prefix + "/zone: a}}":                                 "is not a valid label key",
		"{matchLabels: {" + strings.Repeat("k", 64) + ": a}}":                      "is not a valid label key",
		"{matchLabels: {zone: " + strings.Repeat("v", 64) + "}}":                   "is not a valid label value",
		"{matchLabels: {a: 'b*'}, matchExpressions: [{key: a, operator: Exists}]}": `"b*" is not a valid label value`,
	} {
		var parsed metav1.LabelSelector
		if err := yaml.UnmarshalStrict([]byte(selector), &parsed); err != nil {
			t.Fatal(err)
		}
		if _, err := metav1.LabelSelectorAsSelector(&parsed); (err == nil) != (want == "") {
			t.Errorf("for %s the parser returns %v, but the test expects %q", selector, err, want)
		}
		for name, spec := range selectorFields {
			for _, old := range []string{"", strings.ReplaceAll(spec, "SELECTOR", "{matchLabels: {old: a}}")} {
				got := policy.rejection(t, "admin", strings.ReplaceAll(spec, "SELECTOR", selector), old)
				isExpected := strings.HasPrefix(got, "spec."+name+" is invalid: ") && strings.Contains(got, want)
				if want == "" && got != "" || want != "" && !isExpected {
					t.Errorf("%s in %s: got the rejection %q, want %q", selector, name, got, want)
				}
			}
		}
	}
}

func TestSelectorPolicyLeavesStoredObjectsUpdatable(t *testing.T) {
	const invalid, controller = "{matchExpressions: [{key: zone, operator: in}]}", "system:serviceaccount:lb:fairlead-controller"
	policy := newSelectorPolicy(t)
	for name, spec := range selectorFields {
		with := func(selector string) string { return strings.ReplaceAll(spec, "SELECTOR", selector) }
		for _, test := range []struct {
			name, user, spec, old string
			allowed               bool
		}{
			{"an edit of another field", "admin", with(invalid) + ", maxPorts: 1", with(invalid), true},
			{"the correction", "admin", with("{}"), with(invalid), true},
			{"the removal", "admin", "maxPorts: 1", with(invalid), true},
			{"a copy by the controller", controller, with(invalid), "", true},
			{"another invalid selector", "admin", with("{matchLabels: {'a b': c}}"), with(invalid), false},
		} {
			if got := policy.rejection(t, test.user, test.spec, test.old); (got == "") != test.allowed {
				t.Errorf("%s of %s: got the rejection %q, want allowed=%t", test.name, name, got, test.allowed)
			}
		}
	}
	// Without a subresource in the rule, the policy does not apply to status updates.
	if rules := policy.spec.MatchConstraints.ResourceRules; !slices.Equal(rules[0].Resources, []string{"vippools", "bgppeers", "vips"}) {
		t.Errorf("the policy applies to %v", rules)
	}
}

func TestSelectorPolicyCanCheckASelectorForAThousandNodes(t *testing.T) {
	values := strings.Repeat("worker-0123.rack-45.example.com, ", 1000)
	spec := "nodeSelector: {matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [" + values + "'a b']}]}"
	if got := newSelectorPolicy(t).rejection(t, "admin", spec, ""); !strings.Contains(got, `"a b"`) {
		t.Errorf("got the rejection %q, want one that names the last value", got)
	}
}

func TestSelectorPolicyCoversAllSelectorsOfTheCRDs(t *testing.T) {
	for _, resource := range []string{"vippools", "vips", "bgppeers", "nodequeries"} {
		for _, path := range selectorPaths("", newResourceValidator(t, resource).structural) {
			if name := strings.TrimSuffix(strings.TrimPrefix(path, ".spec."), "[]"); selectorFields[name] == "" {
				t.Errorf("%s has the selector %s: add it to policy-selectors.yaml and to selectorFields", resource, path)
			}
		}
	}
}

// selectorPaths returns the paths of all label selectors in a schema.
func selectorPaths(path string, s *schema.Structural) (paths []string) {
	if _, isSelector := s.Properties["matchExpressions"]; isSelector {
		return []string{path}
	}
	if s.Items != nil {
		return selectorPaths(path+"[]", s.Items)
	}
	for name, property := range s.Properties {
		paths = append(paths, selectorPaths(path+"."+name, &property)...)
	}
	return paths
}
