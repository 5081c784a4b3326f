package election

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"
)

// TestAQuestionOnlyAsks checks that methods of decider and vipTransition that return a value have no side effects.
// Otherwise the order of the operands in a condition would decide which packets are sent.
func TestAQuestionOnlyAsks(t *testing.T) {
	methods := decisionMethods(t)
	if methods["probeFoundVIPFreeSince"] == nil || methods["scheduleDecisionAt"] == nil {
		t.Fatal("the methods of the decision were not found")
	}
	for name, method := range methods {
		if method.Type.Results == nil {
			continue
		}
		receiver := method.Recv.List[0].Names[0].Name + "."
		ast.Inspect(method.Body, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.ExprStmt:
				if text := types.ExprString(node.X); strings.HasPrefix(text, receiver) {
					t.Errorf("%s has a result, and calls %s", name, text)
				}
			case *ast.AssignStmt:
				if text := types.ExprString(node.Lhs[0]); strings.HasPrefix(text, receiver) {
					t.Errorf("%s has a result, and sets %s", name, text)
				}
			}
			return true
		})
	}
}

// decisionMethods returns the methods of decider and vipTransition, by name.
func decisionMethods(t *testing.T) map[string]*ast.FuncDecl {
	t.Helper()
	methods := map[string]*ast.FuncDecl{}
	files, _ := filepath.Glob("*.go")
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, declaration := range file.Decls {
			method, isFunction := declaration.(*ast.FuncDecl)
			if !isFunction || method.Recv == nil {
				continue
			}
			if receiver := types.ExprString(method.Recv.List[0].Type); receiver == "*decider" || receiver == "*vipTransition" {
				methods[method.Name.Name] = method
			}
		}
	}
	return methods
}
