package standalone

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model/reason"
)

// fairlead-lb rewrites sentences about a cluster. If such a sentence is reworded, its replacement stops without an error.
func TestEachReplacementForHostsMatchesAMessage(t *testing.T) {
	var replaced []string
	// One replacement spans an effect and its cause.
	messages := []string{reason.NoRelayRuns.Format + ": " + reason.NoRelayAnywhere.Sentence}
	for _, folder := range []string{".", "../model/reason", "../diagnose/connectivity", "../plan", "../speaker", "../speaker/routing"} {
		paths, _ := filepath.Glob(folder + "/*.go")
		for _, path := range paths {
			if !strings.HasSuffix(path, "_test.go") {
				texts, olds := textsOf(t, path)
				messages = append(messages, texts...)
				replaced = append(replaced, olds...)
			}
		}
	}
	if len(replaced) == 0 {
		t.Fatal("found no replacement")
	}
	for _, old := range replaced {
		if !slices.ContainsFunc(messages, func(message string) bool { return strings.Contains(message, old) }) {
			t.Errorf("no message has %q: correct the replacement, or remove it", old)
		}
	}
}

// textsOf returns the texts of a Go file, and apart from them those that a strings.Replacer replaces.
func textsOf(t *testing.T, path string) (texts, replaced []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(node ast.Node) bool {
		call, isCall := node.(*ast.CallExpr)
		if isCall && types.ExprString(call.Fun) == "strings.NewReplacer" {
			for pair := range slices.Chunk(call.Args, 2) {
				replaced = append(replaced, textOf(pair[0]))
			}
			return false
		}
		texts = append(texts, textOf(node))
		return true
	})
	return texts, replaced
}

// textOf returns the value of a string literal, or of a sum of them. The compiler keeps named constants in step.
func textOf(node ast.Node) string {
	switch node := node.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(node.Value)
		return text
	case *ast.BinaryExpr:
		return textOf(node.X) + textOf(node.Y)
	}
	return ""
}
