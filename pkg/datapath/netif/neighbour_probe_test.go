package netif

import (
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
)

func TestKernelANeighbourAnswersOnlyWhileItIsOnTheLAN(t *testing.T) {
	netnstest.Require(t)
	for name, test := range map[string]struct {
		node, other, address string
		gateway              bool
	}{
		"an IPv4 gateway that was never asked": {"10.0.0.1/24", "10.0.0.2/24", "10.0.0.2", true},
		"an IPv6 gateway that was never asked": {"fd00::1/64", "fd00::2/64", "fd00::2", true},
		"an IPv4 client":                       {"10.0.0.1/24", "10.0.0.2/24", "10.0.0.2", false},
		"an IPv6 client":                       {"fd00::1/64", "fd00::2/64", "fd00::2", false},
	} {
		t.Run(name, func(t *testing.T) {
			lan := netnstest.NewLAN(t)
			node, other := lan.Host(test.node), lan.Host(test.other)
			answers := func() (answered bool) {
				node.Do(func() error {
					k, err := New(nil)
					if err != nil {
						return err
					}
					defer k.Close()
					answered, err = k.NeighbourAnswers(t.Context(), "eth0")
					return err
				})
				return answered
			}
			if test.gateway {
				node.Gateway(test.address)
			} else {
				other.Serve(80, "other")
				if _, _, err := node.Ask("tcp", "", test.address, 80); err != nil {
					t.Fatal(err)
				}
			}
			netnstest.Eventually(t, "the witness answers", 30*time.Second, answers)
			netnstest.Eventually(t, "the witness answers again", 30*time.Second, answers)
			other.Do(func() error { return netnstest.Link("eth0", false) })
			if answers() {
				t.Error("a host that has left the LAN counts as a witness, by its entry in the table of neighbours")
			}
		})
	}
}
