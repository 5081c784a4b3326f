package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The tests also run after a release, so they use an owner and versions that the project will not have.
const (
	otherRepository = "Example-Org/Fairlead.LB"
	otherModule     = "github.com/" + otherRepository
	otherImage      = "ghcr.io/example-org/fairlead.lb"
)

// clone is a copy of the working tree, with one commit.
type clone struct {
	*testing.T
	dir string
	// before has the addresses of the original.
	before release
}

// withoutCode selects the few files that a test needs if it compiles nothing.
const withoutCode = ":!pkg ':!e2e/*.go' ':!*.txtar'"

// newClone copies some paths of the working tree, and gives the changelog an entry. It changes the working directory to the copy.
func newClone(t *testing.T, paths string) clone {
	t.Helper()
	t.Chdir("../..")
	if _, err := os.Stat(".git"); err != nil {
		t.Skip("needs a git checkout: ", err)
	}
	c := clone{T: t, dir: t.TempDir()}
	c.run("git ls-files -z --cached --others --exclude-standard " + paths + ` | tar --null --ignore-failed-read -T - -c | tar -x -C "$0"`)
	t.Chdir(c.dir)
	c.run("git init -q && git config gc.auto 0 && git config maintenance.auto false")
	if !strings.Contains(c.read(changelogFile), "(not yet released)") {
		c.addEntry("A change.")
	}
	c.commit()
	files, err := readTree()
	if err == nil {
		c.before, err = files.release()
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// try runs a command without the user's settings for git, and without the variables of an outer make.
func (c clone) try(command string) (string, error) {
	cmd := exec.CommandContext(c.Context(), "bash", "-eo", "pipefail", "-c", command, c.dir)
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "MAKEFLAGS=")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (c clone) run(command string) string {
	c.Helper()
	out, err := c.try(command)
	if err != nil {
		c.Fatalf("%s: %v\n%s", command, err, out)
	}
	return out
}

func (c clone) read(name string) string {
	c.Helper()
	content, err := os.ReadFile(filepath.Join(c.dir, name))
	if err != nil {
		c.Fatal(err)
	}
	return string(content)
}

func (c clone) commit() {
	c.Helper()
	c.run("git add -A && git -c user.name=test -c user.email=test@example.com commit -qm test")
}

func (c clone) addEntry(text string) {
	c.Helper()
	c.run(`sed -i '1a\\n## Unreleased\n\n` + text + `' ` + changelogFile)
}

// publish prepares, commits and tags a release, and runs the check of the workflow.
func (c clone) publish(repository, tag string) {
	c.Helper()
	if err := run([]string{repository, tag}); err != nil {
		c.Fatal(err)
	}
	c.commit()
	c.run("git tag " + tag + " && packaging/check-tag.sh " + repository + " " + tag)
	c.wantIn("the version", c.run("packaging/version.sh"), tag+"\n")
}

func (c clone) wantIn(what, text string, parts ...string) {
	c.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			c.Errorf("%s lacks %q:\n%s", what, part, text)
		}
	}
}

// wantNowhere expects no line of some files to match a pattern.
func (c clone) wantNowhere(pattern string, paths ...string) {
	c.Helper()
	if out := c.run("git grep -niE -e '" + pattern + "' -- " + strings.Join(paths, " ") + " || [ $? = 1 ]"); out != "" {
		c.Errorf("%s is left in:\n%s", pattern, out)
	}
}

// TestThePreparedCopyBuilds uses the command as the owner does. With the flags of make, Go compiles only Fairlead's own packages again.
func TestThePreparedCopyBuilds(t *testing.T) {
	if os.Getenv("FAIRLEAD_LONG") == "" {
		t.Skip("compiles all programs again: run make test-release")
	}
	c := newClone(t, ".")
	c.run("make prepare-release REPOSITORY=" + otherRepository + " VERSION=v1.98.0")
	c.commit()
	c.run("git tag v1.98.0 && make build LAB=")
	c.wantRelease("1.98.0")
	c.run("go test -count=1 ./pkg") // checks links and imports

	// The linker ignores a version for a package that does not exist.
	c.wantIn("--version", c.run("bin/fairlead-lb --version"), "v1.98.0")
	c.wantIn("the unit", c.run("bin/fairlead-lb unit"), "https://"+otherModule+"/blob/")
	c.wantIn("the help", c.run("bin/kubectl-fairlead move --help"), "https://"+otherModule+"/blob/v1.98.0/docs/operate/planned-moves.md")
	old := regexp.QuoteMeta(c.before.module) + `|registry\.invalid|REGISTRY/`
	if out := c.run("grep -aoE '" + old + "' bin/* || [ $? = 1 ]"); out != "" {
		t.Errorf("the programs have old addresses:\n%s", out)
	}
}
