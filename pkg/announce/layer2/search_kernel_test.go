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
		arps, mac := listen(t, holder, unix.ETH_P_ARP, arpFilter), macOf(holder)
		a := runAnnouncer(t, standby, Config{})
		netnstest.Eventually(t, "the answers for both families", 20*time.Second, func() bool {
			s := newProbeSession([]model.Binding{vip4, vip6}, func(model.Binding) (string, bool) { return mac.String(), true })
			s.targets[vip4].holder.anyAnswer = true
			s.targets[vip4].holder.onlyOrdinary = ordinary
			found, err := a.await(t.Context(), s)
			return err == nil && found[vip4.Addr].MAC == mac.String() && found[vip6.Addr].MAC == mac.String()
		})
		arps.mu.Lock()
		first := arps.frames[0]
		arps.mu.Unlock()
		if _, probing := senderOf(first); probing == ordinary || macAddr(first) != macAddr(mac) {
			t.Errorf("ordinary is %v, and the question was % x", ordinary, first)
		}
	}
}
