package e2e

import (
	"strings"
	"testing"
)

func TestOnlyARemovalOfThePackageCleansUp(t *testing.T) {
	standIns := map[string]string{"systemctl": "true", "fairlead-lb": `echo "called $*"; exit 1`}
	for argument, cleans := range map[string]bool{"remove": true, "0": true, "upgrade": false, "failed-upgrade": false, "1": false} {
		out, err := shell(t, "sh packaging/preremove.sh "+argument, standIns)
		if err != nil || strings.Contains(out, "called cleanup --cautious") != cleans {
			t.Errorf("with %q: error %v, and output %q", argument, err, out)
		}
	}
}
