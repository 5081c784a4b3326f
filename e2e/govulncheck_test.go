package e2e

import "testing"

func TestOnlyOneVulnerabilityIsExcused(t *testing.T) {
	const (
		excused = "echo 'Vulnerability #1: GO-2026-4736'; "
		other   = "echo 'Vulnerability #2: GO-2026-0001'; "
	)
	for name, test := range map[string]struct {
		tool   string
		passes bool
	}{
		"no finding":                      {"echo No vulnerabilities found.", true},
		"the excused entry":               {excused + "exit 3", true},
		"another entry":                   {other + "exit 3", false},
		"both entries":                    {excused + other + "exit 3", false},
		"findings in a new format":        {"echo GO-2026-4736; exit 3", false},
		"no database":                     {"exit 1", false},
		"a crash after the excused entry": {excused + "exit 2", false},
	} {
		out, err := shell(t, "packaging/govulncheck.sh govulncheck", map[string]string{"govulncheck": test.tool})
		if (err == nil) != test.passes {
			t.Errorf("%s: error %v, and output %q", name, err, out)
		}
	}
}
