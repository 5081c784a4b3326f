package datapath_test

import (
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// withBackendPorts returns a state in which both VIPs lead to some ports of the first backend, which sees the VIP as source IP.
func (n *network) withBackendPorts(ports ...uint16) model.NodeState {
	n.services = nil
	for i, vip := range vips {
		service := model.VirtualService{
			Frontend:   model.Frontend{Addr: netip.MustParseAddr(vip), Port: 80, Proto: model.TCP},
			Scheduling: model.Scheduling{Scheduler: model.MaglevByPort},
		}
		for _, port := range ports {
			service.Backends = append(service.Backends, model.Backend{Addr: netip.AddrPortFrom(netip.MustParseAddr(podNodes[i]), port), Weight: 1})
		}
		n.services = append(n.services, service)
	}

	state := n.state()
	for _, vip := range state.VIPs {
		for _, b := range vip.VirtualServices[0].Backends {
			vip.SNATs = append(vip.SNATs, model.SNAT{VIP: vip.Addr, Proto: model.TCP, Backend: b.Addr, Source: model.FromVIP})
		}
	}
	return state
}

func (n *network) hasSortedBackends() (isSorted bool) {
	n.holder.Do(func() error {
		k := ipvs.Unchecked(ipvs.Config{})
		defer k.Close()
		isSorted = !slices.ContainsFunc(n.services, func(s model.VirtualService) bool {
			added, err := k.BackendsAsAdded(s.Frontend)
			return err != nil || !slices.Equal(added, s.Backends)
		})
		return nil
	})
	return isSorted
}

// One change adds a backend and removes another, so the kernel looks for connections to end just when sorting is due.
func TestKernelSortingEndsNoConnection(t *testing.T) {
	n := newNetwork(t)
	n.node.apply(n.withBackendPorts(9002, 9003, 9004))
	accepted := make(chan net.Conn)
	for _, port := range []string{":9002", ":9003", ":9004"} {
		var listener net.Listener
		n.backends[0].Do(func() (err error) {
			listener, err = net.Listen("tcp", port)
			return err
		})
		t.Cleanup(func() { listener.Close() })
		go func() {
			for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
				accepted <- c
			}
		}()
	}

	var connections []connection
	for i := range 20 {
		var c connection
		n.client.Do(func() (err error) {
			c.client, err = net.DialTimeout("tcp", net.JoinHostPort(vips[i%2], "80"), patience)
			return err
		})
		c.server = <-accepted
		t.Cleanup(func() { c.client.Close(); c.server.Close() })
		connections = append(connections, c)
	}

	n.node.apply(n.withBackendPorts(9002, 9003, 9004, 9005))
	state := n.withBackendPorts(9001, 9002, 9003, 9004)
	netnstest.Eventually(t, "the backends are sorted", patience, func() bool {
		n.node.apply(state)
		return n.hasSortedBackends()
	})
	time.Sleep(100 * time.Millisecond) // the kernel ends connections in a work queue
	for _, c := range connections {
		sendByte(t, c.server, c.client)
		sendByte(t, c.client, c.server)
	}
}
