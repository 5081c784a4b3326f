package election

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"k8s.io/klog/v2/textlogger"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func TestTheLogOfAFailoverHasTheAddressAndTheReason(t *testing.T) {
	s := newSim(1, simConfig{nodes: 3, policy: Hold, liveness: true, pause: promptly})
	s.vips = []string{viprequest.VIPName(netip.MustParseAddr("2001:db8::100"))}
	s.updateCandidates()
	s.playFor(t, begun, checkOneAnnouncer(s))
	var log strings.Builder
	for _, n := range s.nodes {
		n.state.logger = textlogger.NewLogger(textlogger.NewConfig(textlogger.Output(&log)))
	}
	old := s.holderOf(t, s.vips[0])
	old.down, old.killed = true, true
	s.playFor(t, 10*time.Second, noCheck)
	want := `"Taking VIPs" vips=["2001:db8::100"] reason="the Lease assigns the VIP to node ` + s.holderOf(t, s.vips[0]).name +
		`, because the speaker on node ` + old.name + ` stopped"`
	if !strings.Contains(log.String(), want) {
		t.Errorf("the log lacks %s:\n%s", want, &log)
	}
}
