package pkg

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// shortName matches a command of kubectl with a resource of Fairlead without its group, also in a Go string that
// continues on the next line.
var shortName = regexp.MustCompile(
	`kubectl (?:get|describe|annotate|label|edit|patch|delete) (?:" ?\+\s*")?(?:bgppeer|vippool|vip|nodequer(?:y|ie))s?(?:[^\w.]|\.\W)`)

// TestCommandsNameResourcesInFull reads messages and pages. Other programs have resources of the same names, and
// kubectl takes the first group that it finds.
func TestCommandsNameResourcesInFull(t *testing.T) {
	out, err := exec.Command("git", "-C", "..", "ls-files", "README.md", "docs/*.md", "charts/fairlead", "manifests",
		"cmd/*.go", "pkg/*.go", ":!*_test.go").Output()
	if err != nil {
		t.Skip("needs a git checkout: ", err)
	}
	for name := range strings.FieldsSeq(string(out)) {
		content, err := os.ReadFile(filepath.Join("..", name))
		if err != nil {
			t.Fatal(err)
		}
		for _, command := range shortName.FindAll(content, -1) {
			t.Errorf("%s has %q: write the plural with .fairlead.dev", name, command)
		}
	}
}
