package layer2

import (
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestKernelAnswersBothKindsOfUnicast(t *testing.T) {
	netnstest.Require(t)
	for _, ordinary := range []bool{false, true} {
		lan := netnstest.NewLAN(t)
		holder, standby := lan.Host("10.0.0.1/24", "fd00::1/64"), lan.Host("10.0.0.2/24", "fd00::2/64")
		holder.Address("eth0", "10.0.0.100/32", "fd00::100/128")
		mac := macOf(holder)
		a := runAnnouncer(t, standby, Config{})
		search := func() bool {
			s := newProbeSession([]model.Binding{vip4, vip6}, func(model.Binding) (string, bool) { return mac.String(), true })
			s.targets[vip4].holder.hasReplied = true
			s.targets[vip4].holder.probesAreDropped = ordinary
			found, err := a.runProbeSession(t.Context(), s)
			return err == nil && found[vip4.Addr].MAC == mac.String() && found[vip6.Addr].MAC == mac.String()
		}
		// A new link may lose its first frames, and an ordinary request follows a lost probe.
		netnstest.Eventually(t, "the first answers over the new link", 20*time.Second, search)
		arps := startCapture(t, holder, unix.ETH_P_ARP, arpFilter)
		netnstest.Eventually(t, "the answers for both families", 20*time.Second, search)
		var first []byte
		netnstest.Eventually(t, "the capture of a question", 20*time.Second, func() bool {
			arps.mu.Lock()
			defer arps.mu.Unlock()
			if len(arps.frames) > 0 {
				first = arps.frames[0]
			}
			return first != nil
		})
		if _, probing := parseSender(first); probing == ordinary || macAddr(first) != macAddr(mac) {
			t.Errorf("ordinary is %v, and the question was % x", ordinary, first)
		}
	}
}
