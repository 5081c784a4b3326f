package oldest

import (
	"os"
	"strings"
	"testing"

	"github.com/google/cel-go/cel"
	admission "k8s.io/api/admissionregistration/v1"
	plugin "k8s.io/apiserver/pkg/admission/plugin/cel"
	"k8s.io/apiserver/pkg/cel/environment"
	"sigs.k8s.io/yaml"
)

// expression implements the interface that the API server's compiler takes.
type expression struct {
	name, text string
	output     *cel.Type
}

func (e expression) GetName() string          { return e.name }
func (e expression) GetExpression() string    { return e.text }
func (e expression) ReturnTypes() []*cel.Type { return []*cel.Type{e.output} }

// TestPoliciesCompile compiles every expression of the admission policies.
func TestPoliciesCompile(t *testing.T) {
	for _, path := range []string{
		"base/policy-speaker.yaml", "base/policy-endpointslices.yaml", "base/policy-selectors.yaml", "tenants/policy.yaml",
	} {
		text, err := os.ReadFile("../../manifests/" + path)
		if err != nil {
			t.Fatal(err)
		}
		for document := range strings.SplitSeq(string(text), "\n---\n") {
			if !strings.Contains(document, "\nkind: ValidatingAdmissionPolicy\n") {
				continue
			}
			var policy admission.ValidatingAdmissionPolicy
			if err := yaml.UnmarshalStrict([]byte(document), &policy); err != nil {
				t.Fatal(err)
			}
			t.Run(policy.Name, func(t *testing.T) { compilePolicy(t, policy) })
		}
	}
}

func compilePolicy(t *testing.T, policy admission.ValidatingAdmissionPolicy) {
	compiler, err := plugin.NewCompositedCompiler(
		environment.MustBaseEnvSet(environment.DefaultCompatibilityVersion(), true))
	if err != nil {
		t.Fatal(err)
	}
	compile := func(e expression) {
		t.Helper()
		// Messages may not ask the authorizer.
		result := compiler.CompileCELExpression(e, plugin.OptionalVariableDeclarations{
			HasAuthorizer: e.output == cel.BoolType,
		}, environment.NewExpressions)
		if result.Error != nil {
			t.Errorf("%s: %v", e.name, result.Error)
		}
	}
	for _, condition := range policy.Spec.MatchConditions {
		compile(expression{condition.Name, condition.Expression, cel.BoolType})
	}
	for _, variable := range policy.Spec.Variables {
		result := compiler.CompileAndStoreVariable(
			expression{variable.Name, variable.Expression, cel.AnyType},
			plugin.OptionalVariableDeclarations{}, environment.NewExpressions)
		if result.Error != nil {
			t.Errorf("variable %s: %v", variable.Name, result.Error)
		}
	}
	if len(policy.Spec.Validations) == 0 {
		t.Error("the policy has no validations")
	}
	for _, validation := range policy.Spec.Validations {
		compile(expression{"validation", validation.Expression, cel.BoolType})
		if validation.MessageExpression != "" {
			compile(expression{"message", validation.MessageExpression, cel.StringType})
		}
	}
}
