package tickle

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

var otherNode = at("192.0.2.2:40000")

func vipWithLocalPort(getsConnectionsBack bool) *model.VIP {
	vip := vipWith(pod)
	vip.LocalPorts = []model.LocalPort{{Frontend: frontend, GetsConnectionsBack: getsConnectionsBack}}
	return vip
}

func toLocalPod(from netip.AddrPort) model.Connection {
	return model.Connection{Client: from, To: web, Backend: pod, SourceIP: from.Addr(), Replied: true}
}

func (n *node) reroute(vip *model.VIP) {
	n.set(func() { n.vip = vip })
	n.Rerouted(vip, []netip.Addr{nodeIP, otherNode.Addr()})
}

func TestWhoIsTickledAfterAReroute(t *testing.T) {
	for name, test := range map[string]struct {
		connection model.Connection
		want       string
	}{
		"a client outside the cluster": {toLocalPod(outsider), "[3s 3.55s 4.1s]"},
		"another node":                 {toLocalPod(otherNode), "[]"},
		"a pod of this node":           {toLocalPod(ownPod), "[]"},
		"a pod of another node":        {masqueraded(at("10.244.7.7:40000")), "[]"},
		"a connection in a tunnel":     {model.Connection{Client: outsider, To: web, Backend: web, SourceIP: outsider.Addr()}, "[]"},
	} {
		runOnHolder(t, []model.Connection{test.connection}, func(t *testing.T, n *node) {
			n.reroute(vipWithLocalPort(true))
			n.advance(time.Minute)
			if got := fmt.Sprint(n.sent[test.connection.Client]); got != test.want {
				t.Errorf("%s: tickles after %s, want %s", name, got, test.want)
			}
		})
	}
}

func TestNoClientIsTickledOnceItsAnswerCouldReachAWrongNode(t *testing.T) {
	for after, wantReadings := range map[time.Duration]int{routersFollow / 2: 0, routersFollow + speakersFollow/2: 1} {
		runOnHolder(t, []model.Connection{toLocalPod(outsider)}, func(t *testing.T, n *node) {
			n.reroute(vipWithLocalPort(true))
			n.advance(after)
			n.reroute(vipWithLocalPort(false))
			n.advance(time.Minute)
			if len(n.sent) > 0 || n.readings != wantReadings {
				t.Errorf("after %v: tickles %v and %d readings, want none and %d", after, n.sent, n.readings, wantReadings)
			}
		})
	}
}

func TestReroutesLeaveRoomForOtherNotices(t *testing.T) {
	var connections []model.Connection
	for port := range maxRerouted + 10 {
		connections = append(connections, toLocalPod(netip.AddrPortFrom(outsider.Addr(), uint16(1024+port))))
	}
	runOnHolder(t, connections, func(t *testing.T, n *node) {
		for range 2 {
			n.reroute(vipWithLocalPort(true))
			n.advance(routersFollow)
		}
		if got := n.storedClients.Load(); got != maxRerouted {
			t.Errorf("%d clients are stored, want %d", got, maxRerouted)
		}
	})
}
