package traffic

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

var (
	web = model.Frontend{Addr: netip.MustParseAddr("192.0.2.1"), Port: 80, Proto: model.TCP}
	pod = netip.MustParseAddrPort("10.0.0.1:8080")
)

// node is a fake kernel with one port, web. The port's only backend has the same counters as its IPVS service.
type node struct {
	port            Port
	counted         map[model.Frontend]ipvs.Counters
	err             error
	dumps, requests int
	meter           *Meter
}

func newNode(backends bool, frontends ...model.Frontend) *node {
	n := &node{counted: map[model.Frontend]ipvs.Counters{}}
	n.port.Service = types.NamespacedName{Namespace: "shop", Name: "web"}
	for _, f := range frontends {
		n.port.VirtualServices = append(n.port.VirtualServices, model.VirtualService{Frontend: f, Backends: []model.Backend{{Addr: pod}}})
	}
	n.meter = New(Config{
		Open: func() (Counter, error) { return n, n.err }, Ports: func() []Port { return []Port{n.port} },
		Backends: backends,
	})
	return n
}

func (n *node) Services() (map[model.Frontend]ipvs.Counters, error) {
	n.dumps++
	return n.counted, nil
}

func (n *node) Backends(f model.Frontend) (map[netip.AddrPort]ipvs.BackendCounters, error) {
	n.requests++
	return map[netip.AddrPort]ipvs.BackendCounters{pod: {Counters: n.counted[ipvs.Key(f)]}}, nil
}

func (*node) Close() {}

// setCounters sets the counters of a service. Each packet has 100 bytes.
func (n *node) setCounters(f model.Frontend, connections, in, out uint64) {
	n.counted[ipvs.Key(f)] = ipvs.Counters{
		Connections: connections, PacketsIn: in, PacketsOut: out, BytesIn: 100 * in, BytesOut: 100 * out,
	}
}

// wantMetrics scrapes the metrics a second later, and compares their values. The values are sorted by metric name, with
// direction "in" before "out".
func (n *node) wantMetrics(t *testing.T, why, want string) {
	t.Helper()
	time.Sleep(time.Second)
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(NewCollector(n.meter, klog.Logger{}))
	families, err := registry.Gather()
	var got []string
	for _, family := range families {
		got = append(got, strings.TrimSuffix(strings.TrimPrefix(family.GetName(), "fairlead_"), "_total"))
		for _, metric := range family.GetMetric() {
			got = append(got, fmt.Sprintf("%.0f", metric.GetCounter().GetValue()))
		}
	}
	if text := strings.Join(got, " "); text != want || err != nil {
		t.Errorf("%s: %q, error %v; want %q", why, text, err, want)
	}
}

func TestTransparentCountsEachPacketOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(true, web, web.Outside(), web.Decap())
		n.setCounters(web, 1, 10, 10)
		n.setCounters(web.Outside(), 2, 20, 5)
		n.setCounters(web.Decap(), 4, 40, 30)
		want := "backend_bytes 3000 4500 backend_connections 3 backend_packets 30 45 " +
			"service_bytes 3000 4500 service_connections 3 service_packets 30 45"
		n.wantMetrics(t, "of unwrapped packets only the answers count", want)
		time.Sleep(time.Minute)
		n.wantMetrics(t, "nothing happened", want)
		n.requests = 0
		n.wantMetrics(t, "nothing happened again", want)
		if n.requests > 0 {
			t.Errorf("%d requests for the backends of an idle port", n.requests)
		}
	})
}

func TestCountersNeverFall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(false, web, web.Outside())
		n.setCounters(web, 1, 1, 1)
		n.setCounters(web.Outside(), 1<<32, 2, 2)
		n.wantMetrics(t, "first", "service_bytes 300 300 service_connections 4294967297 service_packets 3 3")
		clear(n.counted)
		n.wantMetrics(t, "a dump lacks the services", "service_bytes 300 300 service_connections 4294967297 service_packets 3 3")
		n.setCounters(web, 1, 1, 1)
		n.setCounters(web.Outside(), 1, 5, 5)
		n.wantMetrics(t, "one service began again", "service_bytes 800 800 service_connections 4294967298 service_packets 8 8")
		n.port.VirtualServices = n.port.VirtualServices[:1]
		n.wantMetrics(t, "the forwarding changed", "service_bytes 800 800 service_connections 4294967298 service_packets 8 8")
		n.port.Service.Name = "other"
		n.setCounters(web, 2, 2, 2)
		n.wantMetrics(t, "another Service has the port", "service_bytes 100 100 service_connections 1 service_packets 1 1")
	})
}

func TestOnlyNodesThatServeHaveSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(false, web)
		n.setCounters(web, 0, 0, 0)
		n.wantMetrics(t, "a standby", "")
		n.port.Held = true
		n.wantMetrics(t, "a holder", "service_bytes 0 0 service_connections 0 service_packets 0 0")
		n.port.Held, n.port.DSR = false, true
		n.setCounters(web, 1, 2, 0)
		n.wantMetrics(t, "traffic whose answers take another path", "service_bytes 200 service_connections 1 service_packets 2")
		time.Sleep(activeFor)
		n.wantMetrics(t, "a former holder", "")
		n.port.Held, n.err = true, errors.New("no socket")
		n.wantMetrics(t, "the kernel cannot be read", "")
	})
}

func TestReadersShareOneDump(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(false, web)
		n.setCounters(web, 1, 1, 1)
		var readers sync.WaitGroup
		for range 20 {
			readers.Go(func() {
				reading, err := n.meter.Read()
				if err != nil || !slices.ContainsFunc(reading.Rows, func(r Row) bool { return r.Connections == 1 }) {
					t.Errorf("%+v, error %v", reading, err)
				}
			})
		}
		readers.Wait()
		if n.dumps != 1 {
			t.Errorf("%d dumps, want 1", n.dumps)
		}
	})
}

func TestRatesCountOnlyTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(true, web)
		n.setCounters(web, 100, 100, 100)
		go func() {
			time.Sleep(time.Second)
			n.meter.mu.Lock()
			defer n.meter.mu.Unlock()
			n.setCounters(web, 104, 120, 110)
		}()
		want := model.Rate{Frontend: web.Name(), Connections: 1, PacketsIn: 5, PacketsOut: 2.5, BytesIn: 500, BytesOut: 250}
		if rates, err := n.meter.Rates(t.Context()); err != nil || !slices.Equal(rates, []model.Rate{want}) {
			t.Errorf("%+v, error %v", rates, err)
		}
		if rates, err := n.meter.Rates(t.Context()); err != nil || len(rates) > 0 {
			t.Errorf("without traffic: %+v, error %v", rates, err)
		}
	})
}
