package handover

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestIPVSSchedulesTheProbesForEveryAddress(t *testing.T) {
	const ftpData = 20
	for i := range 1 << 16 {
		addr := netip.AddrFrom4([4]byte{192, 168, byte(i >> 8), byte(i)})
		var isUsed [probePorts]bool
		for lane := range 2 * burstSize {
			port := probePort(model.Predecessor{Addr: addr}, lane)
			if port == 0 || port == ftpData || port >= probePorts || isUsed[port] {
				t.Fatalf("the probes for %s have the source port %d in lane %d", addr, port, lane)
			}
			isUsed[port] = true
		}
	}
}
