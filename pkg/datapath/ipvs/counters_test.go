package ipvs

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

func openCounter(t *testing.T) *Counter {
	t.Helper()
	c, err := OpenCounter("")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestKernelCountsServicesAndBackends(t *testing.T) {
	k, vs := realKernel(t), flowService(model.MaglevByPort, 1)
	backend := vs.Backends[0].Addr
	if err := netnstest.Dummy("eth0", "10.9.0.1/32", "10.9.1.1/32", "10.9.2.1/32"); err != nil {
		t.Fatal(err)
	}
	conn, err := net.ListenPacket("udp", backend.String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	go func() {
		for buffer := make([]byte, 16); ; {
			_, from, err := conn.ReadFrom(buffer)
			if err != nil {
				return
			}
			conn.WriteTo([]byte("1"), from)
		}
	}()
	six := model.VirtualService{
		Frontend:   model.Frontend{Addr: netip.MustParseAddr("fd00::1"), Port: 80, Proto: model.TCP},
		Scheduling: model.Scheduling{Scheduler: model.MaglevByPort}, Backends: []model.Backend{{Addr: netip.MustParseAddrPort("[fd00::2]:81")}},
	}
	marked := six
	marked.Frontend = six.Outside()
	apply(t, k, vs, six, marked)
	for port := range 2 {
		if name, err := backendForPort(20000 + port); name != "1" {
			t.Fatalf("answer %q, error %v", name, err)
		}
	}
	c := openCounter(t)
	var services map[model.Frontend]Counters
	netnstest.Eventually(t, "the kernel's update of its counters", time.Minute, func() bool {
		backends, _ := c.Backends(flowVIP) // the code below checks the error
		services, err = c.Services()
		if err != nil {
			t.Fatal(err)
		}
		return services[flowVIP].PacketsOut == 2 && backends[backend].PacketsOut == 2
	})
	// Each packet has 28 bytes of IP and UDP headers, plus the request "who" or the reply "1".
	want := map[model.Frontend]Counters{flowVIP: {Connections: 2, PacketsIn: 2, PacketsOut: 2, BytesIn: 62, BytesOut: 58}}
	for _, s := range []model.VirtualService{vs, six, marked} {
		backends, err := c.Backends(s.Frontend)
		whole, hasService := services[Key(s.Frontend)]
		one, hasBackend := backends[s.Backends[0].Addr]
		if err != nil || !hasService || !hasBackend || whole != want[s.Frontend] || one.Counters != whole {
			t.Errorf("%s: services %v, backends %v, error %v", describeFrontend(s.Frontend), services, backends, err)
		}
		if one.Inactive != whole.Connections {
			t.Errorf("%s: %d inactive connections, want %d", describeFrontend(s.Frontend), one.Inactive, whole.Connections)
		}
	}
	if backends, err := c.Backends(six.Decap()); err != nil || len(backends) > 0 {
		t.Errorf("a missing service has backends %v, error %v", backends, err)
	}
}

// The kernel sends 500 services in several messages, so the dump is unfinished during the write.
func TestKernelTakesChangesDuringADumpOfCounters(t *testing.T) {
	k, virtualServices := realKernel(t), benchServices(500)
	for i := range virtualServices {
		virtualServices[i].Scheduler, virtualServices[i].Backends = model.Scheduler{Name: "rr"}, nil
	}
	apply(t, k, virtualServices...)
	seen := 0
	err := openCounter(t).dump(cmdGetService, nil, func(attributes) {
		seen++
		if seen == 1 {
			apply(t, k)
		}
	})
	if err != nil || seen == 0 || seen >= len(virtualServices) {
		t.Errorf("the dump has %d of %d services that were removed at its start, error %v", seen, len(virtualServices), err)
	}
}
