package nodeping

import (
	"net/netip"
	"testing"
	"time"
)

func TestNewPathToPodsRevivesOnlyIfItAloneAnswers(t *testing.T) {
	for name, test := range map[string]struct {
		silentAtFirst, silentLater []string
		speaker                    SpeakerState
		want                       Verdict
	}{
		"the management link has failed":       {silentAtFirst: []string{"n0"}, silentLater: []string{"n0"}, want: NoFault},
		"the node is booting":                  {want: Dead},
		"the node is off":                      {silentAtFirst: []string{"n0", "n1"}, silentLater: []string{"n0", "n1"}, want: Dead},
		"the node boots with only one network": {silentAtFirst: []string{"n0", "n1"}, silentLater: []string{"n0"}, want: Dead},
		"the node is shutting down":            {silentAtFirst: []string{"n0"}, silentLater: []string{"n0"}, speaker: SpeakerShutsDown, want: Dead},
	} {
		t.Run(name, func(t *testing.T) {
			runInBothModes(t, 2, nil, func(n *network) {
				// The addresses of n0 stand for the node's primary IP addresses, and those of n1 for its pod network.
				target := func(addresses []netip.Addr) Target {
					return Target{Addresses: addresses, Speaker: test.speaker, WasDead: true}
				}
				toPods := Path{Node: "node", To: ToPods}
				n.locked(func() { n.kernelOnly = true })
				n.Watch(nil)
				advance(time.Second)
				n.locked(func() { n.replies = nil })

				n.setPower(false, test.silentAtFirst...)
				n.Watch(map[Path]Target{toPods: target(n.nodes["n1"]), {Node: "node", To: ToPrimaryIP}: target(n.nodes["n0"])})
				advance(5 * time.Second)
				n.setPower(true, "n0", "n1")
				n.setPower(false, test.silentLater...)
				advance(5 * time.Second)
				if got := n.Result().Of(toPods); got != test.want {
					n.t.Errorf("the path to the pods has the verdict %d, want %d", got, test.want)
				}
			})
		})
	}
}
