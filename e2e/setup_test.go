// Package e2e tests the scripts of the set-up and the Makefile, with stand-ins for the programs that they call.
package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// shell runs a command in the root of the repository, with an empty cache. standIns has shell scripts by the names of
// the programs that they replace.
func shell(t *testing.T, command string, standIns map[string]string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	for name, script := range standIns {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-c", command)
	cmd.Dir = ".."
	cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func wantParts(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in\n%s", part, text)
		}
	}
}

// offlineUbuntu has root, all packages, no lists of Debian, and no network.
func offlineUbuntu() map[string]string {
	return map[string]string{
		"apt-get":    `[ "$1" = indextargets ]`,
		"dpkg-query": "echo install ok installed",
		"uname":      `[ "$1" = -s ] && echo Linux || echo x86_64`,
		"curl":       "exit 7",
		"micromamba": "exit 1",
		"modprobe":   "exit 1",
		"go":         goOfVersion("1.99.0") + "exit 1",
		"id":         "echo 0",
		"unshare":    "exit 0",
		"df":         "echo; echo disk 9 9 99000",
	}
}

func TestSetUpSaysWhyItFails(t *testing.T) {
	const mirror = "is not at http://deb.debian.org/debian"
	for name, test := range map[string]struct{ command, program, script, want string }{
		"the lab's kernel on Ubuntu": {command: "e2e/kernel/get.sh", want: mirror},
		"Debian's kernel on Ubuntu":  {command: "e2e/kernel/debian/get.sh trixie", want: mirror},
		"nft on Ubuntu":              {command: "e2e/nft/get.sh", want: mirror},
		"another processor":          {"e2e/kernel/get.sh", "uname", "echo aarch64", "needs x86_64"},
		"a silent command":           {"e2e/firewall/get.sh", "mktemp", "exit 3", "failed with status 3"},
		"no apt": {
			command: `ln -s "$(command -v dirname)" ~ && rm ~/apt-get && PATH=~ $BASH e2e/packages.sh lab`, want: "has no apt-get",
		},
		"a download fails while the compiler works": {
			"e2e/setup.sh ./e2e/lab", "go", goOfVersion("1.99.0") + `[ "$1 $2" = "build -tags" ] && sleep 600 && echo compiled; exit 1`, "has the whole output",
		},
	} {
		t.Run(name, func(t *testing.T) {
			standIns := offlineUbuntu()
			if test.program != "" {
				standIns[test.program] = test.script
			}
			out, err := shell(t, test.command, standIns)
			if err == nil || strings.Contains(out, "compiled") {
				t.Errorf("the script goes on after the failure: %v", err)
			}
			wantParts(t, out, test.want)
		})
	}
}
