package reference

import (
	"cmp"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var codeName = regexp.MustCompile(`^[A-Z]\w+$`)

// codeSubjects groups the reason codes by the path of the file that declares them. The first matching path applies.
var codeSubjects = []struct{ path, subject string }{
	{"model/reason/connectivity", "steps of `test`"},
	{"model/reason/unanswered", "[unanswered connections](../concepts/outlier-detection.md)"},
	{"model/reason/forwarding_problems", "`forwardingProblems` of a VIP"},
	{"model/reason/forwarding", "forwarding, gateways and egress"},
	{"model/reason/proxy_protocol", "[the relay](../tasks/proxy-protocol.md)"},
	{"model/reason/", "VIPs, pools and nodes"},
	{"diagnose/explain/", "parts of `status` and `top`"},
}

func TestReferenceHasAllCodes(t *testing.T) {
	constants, uses := map[string]string{}, map[string][]ast.Expr{}
	inspectProductCode(t, func(node ast.Node, at token.Position) bool {
		if spec, ok := node.(*ast.ValueSpec); ok && len(spec.Values) == 1 && codeName.MatchString(stringValue(spec.Values[0])) {
			constants[spec.Names[0].Name] = stringValue(spec.Values[0])
		}
		if code := codeIn(node); code != nil {
			subject := subjectOf(at.Filename)
			uses[subject] = append(uses[subject], code)
		}
		return true
	})
	page := "\nScripts [select problems and notes](../operate/monitoring.md#from-a-terminal) by these codes, and by the reasons of\n" +
		"[conditions and events](conditions.md). [The source](../../pkg/model/reason) has the sentences and remedies.\n" + table("subject", "codes")
	for _, group := range codeSubjects {
		var codes []string
		for _, use := range uses[group.subject] {
			constant := strings.TrimPrefix(types.ExprString(use), "v1alpha1.")
			if code := cmp.Or(constants[constant], stringValue(use)); codeName.MatchString(code) {
				codes = append(codes, "`"+code+"`")
			}
		}
		slices.Sort(codes)
		page += row(group.subject, strings.Join(slices.Compact(codes), ", "))
	}
	checkPage(t, "codes.md", "Codes in JSON", page)
}

func subjectOf(file string) string {
	for _, group := range codeSubjects {
		if strings.Contains(file, group.path) {
			return group.subject
		}
	}
	return ""
}

// codeIn returns the expression in a node that may be a reason code, or nil. It recognizes "Code: CODE", fault(CODE,
// …), note(CODE, …), Effect{CODE, …}, add(object, CODE, message) and "return CODE, message".
func codeIn(node ast.Node) ast.Expr {
	switch n := node.(type) {
	case *ast.KeyValueExpr:
		if types.ExprString(n.Key) == "Code" {
			return n.Value
		}
	case *ast.CallExpr:
		name := types.ExprString(n.Fun)
		if len(n.Args) == 3 && (name == "fault" || name == "note") {
			return n.Args[0]
		}
		if len(n.Args) == 3 && strings.HasSuffix(name, ".add") {
			return n.Args[1]
		}
	case *ast.CompositeLit:
		if n.Type != nil && types.ExprString(n.Type) == "Effect" && len(n.Elts) > 0 {
			return n.Elts[0]
		}
	case *ast.ReturnStmt:
		if len(n.Results) == 2 {
			return n.Results[0]
		}
	}
	return nil
}
