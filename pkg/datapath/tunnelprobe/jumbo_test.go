package tunnelprobe

import (
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

func jumboInterfaces(string) int { return 9000 }

// losingJumboFramesOf returns a network that carries only 1,500 bytes from a node, although all interfaces claim more.
func losingJumboFramesOf(node string, lost *atomic.Int32) faults {
	return faults{nodeMTU: jumboInterfaces, drops: func(from, to string, step model.ProbeStep, _ uint16, size int) bool {
		return from == node && to == "n002" && step == model.StepArrived && size > 1500 && lost.Add(1) > 0
	}}
}

// wantMTU checks that n002 keeps its tunnels open with an MTU for some time.
func (n *network) wantMTU(during time.Duration, mtu int) {
	n.Helper()
	for end := time.Now().Add(during); !time.Now().After(end); advance(time.Second) {
		n.wantOpen(0, "n002")
		if got := n.nodes["n002"].Result().TunnelMTU; got != (model.TunnelMTU{MTU4: mtu, MTU6: mtu}) {
			n.Fatalf("sizes %+v, want MTU %d", got, mtu)
		}
	}
}

// Clients enter at n001, and n003 may take over.
func TestTunnelsUseTheJumboFramesThatAllNodesDeliver(t *testing.T) {
	thirdHas := func(mtu int) func(string) int {
		return func(node string) int { return map[bool]int{true: mtu, false: 9000}[node == "n003"] }
	}
	for name, test := range map[string]struct {
		faults faults
		want   int
	}{
		"all links carry them":          {faults{nodeMTU: jumboInterfaces}, 9000},
		"the pods are in an overlay":    {faults{nodeMTU: jumboInterfaces, podMTU: 8950}, 8950},
		"the overlay has small packets": {faults{nodeMTU: jumboInterfaces, podMTU: 1450}, 1450},
		"the holder's path loses them":  {losingJumboFramesOf("n001", new(atomic.Int32)), 1500},
		"the standby's path loses them": {losingJumboFramesOf("n003", new(atomic.Int32)), 1500},
		"the standby has MTU 4000":      {faults{nodeMTU: thirdHas(4000)}, 4000},
		"the standby has MTU 1500":      {faults{nodeMTU: thirdHas(1500)}, 1500},
		"the standby does not reply": {faults{nodeMTU: jumboInterfaces, delay: func(_, to string) time.Duration {
			return map[bool]time.Duration{true: -1}[to == "n003"]
		}}, 1500},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := newNetwork(t, 3, 1, 1, test.faults)
				advance(2 * replyTimeout)
				n.wantMTU(mtuLifetime+time.Minute, test.want)
			})
		})
	}
}

func TestJumboFramesEndAndReturnWithTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 3, 1, 1, faults{nodeMTU: jumboInterfaces})
		advance(time.Second)
		n.wantMTU(0, 9000)

		var lost atomic.Int32
		n.set(losingJumboFramesOf("n001", &lost))
		advance(2 * probeInterval)
		n.wantMTU(jumboRetry/2, 1500)
		if got := lost.Load(); got != 2*jumboAttempts {
			t.Errorf("%d jumbo frames were lost, want %d in each family", got, jumboAttempts)
		}

		n.set(faults{nodeMTU: jumboInterfaces})
		advance(jumboRetry)
		n.wantMTU(0, 9000)
	})
}

func TestJumboFramesEndWhenAStandbyLosesThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 3, 1, 1, faults{nodeMTU: jumboInterfaces})
		advance(time.Second)
		n.wantMTU(0, 9000)

		n.set(losingJumboFramesOf("n003", new(atomic.Int32)))
		advance(2 * probeInterval)
		n.wantMTU(jumboRetry/2, 1500)
	})
}

func TestANodeWithoutTunnelsSendsJumboFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 3, 1, 1, losingJumboFramesOf("n003", new(atomic.Int32)))
		advance(time.Second)
		n.nodes["n003"].Set(model.NodeState{VIPs: model.Closed(vip4, vip6)}, clusterView{n, "n003"})
		n.set(faults{nodeMTU: jumboInterfaces})
		advance(jumboRetry + 2*probeInterval)
		n.wantMTU(0, 9000)
	})
}

func TestJumboFramesAreProbedWithAPodOutsideTheHostNetwork(t *testing.T) {
	endpoint, pod := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.244.0.2")
	var services []model.VirtualService
	for port, backend := range []netip.Addr{endpoint, pod, endpoint} {
		services = append(services, servicesOf(model.Frontend{Addr: vip4, Port: uint16(80 + port), Proto: model.TCP}, backend.String()+":80")...)
	}
	w := &probeInput{NodeState: model.NodeState{VIPs: model.Serving(services...)}}
	if got := w.backendWithSmallestMTU(endpoint); got != pod {
		t.Errorf("got backend %s, want %s", got, pod)
	}
}
