package netif

import (
	"net/netip"
	"os/exec"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func dsrBackend(vip, wrapped string) model.DSRBackend {
	r := model.DSRBackend{Frontend: model.Frontend{Addr: netip.MustParseAddr(vip), Port: 80,
		Proto: model.TCP}}
	if wrapped != "" {
		r.TunnelEndpoint = netip.MustParseAddr(wrapped)
	}
	return r
}

func TestKernelDSRAddressIsNotListedAsBound(t *testing.T) {
	k := realKernel(t)
	device := func() string {
		// an error means that the device does not exist
		out, _ := exec.Command("ip", "-o", "address", "show", "dev", dsrDevice).Output()
		return string(out)
	}
	for _, step := range []struct {
		receivers []model.DSRBackend
		changes   int
		want      []string
	}{
		{nil, 0, nil},
		// also brings up a tunnel device, and sets its alias
		{[]model.DSRBackend{dsrBackend("10.9.9.9", ""), dsrBackend("fd09::9", "fd00::1")}, 4,
			[]string{"10.9.9.9/32", "fd09::9/128"}},
		{[]model.DSRBackend{dsrBackend("10.9.9.9", ""), dsrBackend("fd09::9", "fd00::1")}, 0,
			[]string{"10.9.9.9/32", "fd09::9/128"}},
		{[]model.DSRBackend{dsrBackend("fd09::9", "10.0.0.1"), dsrBackend("fd09::9", "fd00::1")}, 4,
			[]string{"fd09::9/128"}},
		{nil, 1, nil},
	} {
		changed, err := configureDSRBackend(k, step.receivers)
		if err != nil || changed != step.changes {
			t.Errorf("%v: %d changes, want %d; error %v", step.receivers, changed, step.changes,
				err)
		}
		if vips, err := k.DSRAddresses(); err != nil || len(vips) != len(step.want) {
			t.Errorf("%v: DSRAddresses returns %v, %v", step.receivers, vips, err)
		}
		have := device()
		for _, addr := range []string{"10.9.9.9/32", "fd09::9/128"} {
			wanted := strings.Contains(strings.Join(step.want, " "), addr)
			if strings.Contains(have, addr) != wanted {
				t.Errorf("%v: the device has\n%s", step.receivers, have)
			}
		}
		if b := mustListBound(t, k); len(b) != 0 {
			t.Errorf("%v: bound %v", step.receivers, b)
		}
	}
}
