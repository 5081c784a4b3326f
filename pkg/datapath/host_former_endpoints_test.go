package datapath_test

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// formerBalancer sends UDP port 80 to the first backend, as kube-proxy does before a migration.
const formerBalancer = `table inet former {
	chain pre { type nat hook prerouting priority -150; udp dport 80 dnat ip to 10.0.0.21:8080; udp dport 80 dnat ip6 to [fd00::21]:8080; }
	chain post { type nat hook postrouting priority 50; udp dport 8080 masquerade; }
}`

func TestKernelUDPFlowOfAFormerBalancerLeavesWithItsEndpoint(t *testing.T) {
	n := buildHost(t)
	for i, service := range n.services {
		if service.Proto != model.UDP {
			continue
		}
		n.services[i].Backends = service.Backends[1:]
		n.apply()
		var conn net.Conn
		n.client.Do(func() (err error) {
			conn, err = net.Dial("udp", netip.AddrPortFrom(service.Addr, 80).String())
			return err
		})
		defer conn.Close()
		expect := func(serving model.Backend, want string) {
			t.Helper()
			n.node.QueueUDPEndpoints([]model.UDPEndpoints{{
				Ports: model.PortRange{Frontend: service.Frontend, Last: 80}, Serving: map[netip.AddrPort]bool{serving.Addr: true},
			}})
			n.holder.Do(n.node.FlushLocalConnections)
			check(t, conn.SetDeadline(time.Now().Add(patience)))
			_, err := conn.Write([]byte("who"))
			check(t, err)
			name := make([]byte, len(want))
			if _, err := conn.Read(name); err != nil || string(name) != want {
				t.Errorf("while %v serves, %q answers with error %v, want %s", serving.Addr, name, err, want)
			}
		}
		run(t, n.holder, formerBalancer, "nft", "-f", "-")
		expect(service.Backends[0], "b1")
		run(t, n.holder, "", "nft", "delete table inet former")
		expect(service.Backends[0], "b1")
		expect(service.Backends[1], "b2")
	}
}
