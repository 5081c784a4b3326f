package cordon

import (
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

var (
	addr   = netip.MustParseAddr("192.0.2.100")
	tcp    = model.Frontend{Addr: addr, Port: 80, Proto: model.TCP}
	udp    = model.Frontend{Addr: addr, Port: 53, Proto: model.UDP}
	server = netip.MustParseAddrPort("198.51.100.1:25")
)

// kernel has the connections of a node.
type kernel struct {
	inIPVS                int
	tracked               []model.Connection
	err                   error
	isSlow, proxyUsesEBPF bool
}

func (k kernel) config() Config {
	return Config{
		OpenConnections: func(model.Frontend) (map[netip.AddrPort]int, error) {
			return map[netip.AddrPort]int{server: k.inIPVS}, k.err
		},
		Tracked: func(_ time.Time, visit func(model.Connection)) (bool, error) {
			for _, c := range k.tracked {
				visit(c)
			}
			return !k.isSlow, k.err
		},
		ProxySkipsConntrack: func() bool { return k.proxyUsesEBPF },
		Notify:              func() {},
	}
}

func TestOnlyAVIPThatIsKnownToBeIdleLeaves(t *testing.T) {
	balanced := VIP{VIP: &model.VIP{Addr: addr, VirtualServices: []model.VirtualService{{Frontend: tcp}}}}
	proxied := VIP{VIP: &model.VIP{Addr: addr, ServiceProxyFrontends: []model.Frontend{tcp}}}
	exposed := VIP{VIP: &model.VIP{Addr: addr, Exposed: true}}
	incoming := []model.Connection{{To: netip.AddrPortFrom(addr, 80), Replied: true}}
	outgoing := []model.Connection{{To: server, SourceIP: addr, Replied: true}}
	for name, test := range map[string]struct {
		vip    VIP
		kernel kernel
		stays  bool
	}{
		"IPVS has a connection":            {balanced, kernel{inIPVS: 1}, true},
		"IPVS has none":                    {balanced, kernel{isSlow: true}, false},
		"IPVS cannot be read":              {balanced, kernel{err: errors.New("no memory")}, true},
		"kube-proxy has a connection":      {proxied, kernel{tracked: incoming}, true},
		"only another address has one":     {proxied, kernel{tracked: []model.Connection{{To: server, Replied: true}}}, false},
		"conntrack cannot be read":         {proxied, kernel{err: errors.New("no memory")}, true},
		"conntrack is too large":           {proxied, kernel{isSlow: true}, true},
		"the service proxy skips it":       {proxied, kernel{proxyUsesEBPF: true}, true},
		"kube-proxy may have UDP flows":    {VIP{VIP: &model.VIP{Addr: addr, ServiceProxyFrontends: []model.Frontend{udp}}}, kernel{}, true},
		"a program has a connection":       {exposed, kernel{tracked: incoming}, true},
		"no program has one":               {exposed, kernel{}, false},
		"a pod has an outgoing connection": {VIP{VIP: balanced.VIP, HasEgress: true}, kernel{tracked: outgoing}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			k := NewKeeper(test.kernel.config())
			k.Watch([]VIP{test.vip})
			if !k.Keeps(addr) {
				t.Errorf("%s: the VIP leaves before it was counted", name)
			}
			go k.Run(t.Context())
			synctest.Wait()
			if k.Keeps(addr) != test.stays {
				t.Errorf("%s: the VIP stays: %t, want %t", name, k.Keeps(addr), test.stays)
			}
		})
	}
}

func TestADrainBeginsWithTheFirstEvictionAroundTheCordon(t *testing.T) {
	cordonedAt := time.Now()
	for since, keeps := range map[time.Duration]bool{-time.Minute: true, -time.Second: false, time.Minute: false} {
		k := NewKeeper(Config{LastPodTermination: func() time.Time { return cordonedAt.Add(since) }})
		k.MayKeepVIPs(true, cordonedAt)
		if got := k.MayKeepVIPs(true, cordonedAt.Add(time.Hour)); got != keeps {
			t.Errorf("a pod terminated %v after the cordon: VIPs may stay: %t, want %t", since, got, keeps)
		}
		if k.MayKeepVIPs(false, cordonedAt.Add(2*time.Hour)) || !k.MayKeepVIPs(true, cordonedAt.Add(3*time.Hour)) {
			t.Errorf("a pod terminated %v after the cordon: the next cordon does not start afresh", since)
		}
	}
}
