package datapath

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestCleanupNamesAServiceByItsAddressOrItsMark(t *testing.T) {
	for want, frontend := range map[string]model.Frontend{
		"IPVS service 192.0.2.10:80/TCP":             {Addr: netip.MustParseAddr("192.0.2.10"), Port: 80, Proto: model.TCP},
		"IPVS service with firewall mark 0xfa120400": {Addr: netip.IPv4Unspecified(), Mark: 0xfa120400},
	} {
		if got := describeService(frontend); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
