package datapath_test

import (
	"fmt"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

// Without the table, conntrack remembers that the first packet was not translated. The client
// would then retry forever.
func TestKernelConnectionAttemptSurvivesAMissingTable(t *testing.T) {
	n := buildHost(t)
	run(t, n.holder, "", "nft", "add table inet other; add chain inet other pre { type filter hook "+
		"prerouting priority 0; }; add rule inet other pre ct state invalid drop")
	for i, vip := range vips {
		run(t, n.holder, "", "nft", "delete table inet fairlead")
		ended := make(chan error, 1)
		n.client.Go(func() {
			name, seen, err := n.client.Ask("tcp", clients[i], vip, 80)
			if err == nil && seen != holders[i] {
				err = fmt.Errorf("%s saw %s, want the holder, %s", name, seen, holders[i])
			}
			ended <- err
		})
		netnstest.Eventually(t, "the first packet to "+vip, patience, func() bool {
			return len(n.flows(vip)) == 1
		})
		if len(ended) > 0 {
			t.Fatalf("%s: the connection attempt ended without the table: %v", vip, <-ended)
		}
		n.apply()
		if err := <-ended; err != nil {
			t.Errorf("%s: %v", vip, err)
		}
	}
}
