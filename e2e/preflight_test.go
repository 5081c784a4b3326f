package e2e

import (
	"strings"
	"testing"
)

// goOfVersion is a stand-in for go that answers the questions of preflight.sh. A script may follow it.
func goOfVersion(version string) string {
	return `case $1 in version) echo go version go` + version + ` linux/amd64; exit ;; env) exit ;; esac
`
}

func TestTheDemoFailsBeforeAnyDownload(t *testing.T) {
	for name, test := range map[string]struct{ program, script, cause, remedy string }{
		"a Mac":               {"uname", "echo Darwin", "need Linux", "make image"},
		"an old Go":           {"go", goOfVersion("1.19.8"), "Go 1.19, which is too old", "go.dev/dl"},
		"no root":             {"id", "echo 1000", "you are not root", "make test-unit"},
		"a limited container": {"unshare", "echo not permitted; exit 1", "(not permitted)", "--privileged"},
		"a full disk":         {"df", "echo; echo disk 9 9 300", "300 MB are free", "FAIRLEAD_CACHE"},
	} {
		t.Run(name, func(t *testing.T) {
			standIns := offlineUbuntu()
			standIns[test.program] = test.script
			out, err := shell(t, "make demo", standIns)
			if err == nil || strings.Contains(out, "The first run") {
				t.Errorf("the set-up begins, and ends with error %v:\n%s", err, out)
			}
			wantParts(t, out, test.cause, test.remedy)
		})
	}
}
