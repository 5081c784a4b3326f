package netif

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

func TestKernelReplacesTheRulesOfOldReleases(t *testing.T) {
	netnstest.Enter(t)
	k, err := New(nil)
	check(t, err)
	t.Cleanup(k.Close)
	runIP(t, "rule add priority 75 iif lo lookup 7475") // release fffd278 added this rule without an origin
	for _, want := range []int{2, 0} {
		if changed, err := k.setRules(unix.AF_INET, 7475, 75, ruleSelector{inputInterfaces: []string{"lo"}}); err != nil || changed != want {
			t.Errorf("%d changes and error %v, want %d changes", changed, err, want)
		}
	}
	if rules := runIP(t, "-details rule show table 7475"); strings.Count(rules, "\n") != 1 || !strings.Contains(rules, "proto kernel") {
		t.Errorf("the rules are\n%s", rules)
	}
}
