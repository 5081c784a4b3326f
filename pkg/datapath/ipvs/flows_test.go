package ipvs

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// flows is the number of flows that the tests compare between nodes.
const flows = 1500

var flowVIP = model.Frontend{Addr: netip.MustParseAddr("10.9.0.1"), Port: 53, Proto: model.UDP}

// flowBackend returns backend i, which listens on the node itself.
func flowBackend(i int, weight uint16) model.Backend {
	return model.Backend{Addr: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 9, 1, byte(i)}), 53),
		Weight: weight}
}

func flowService(scheduler model.Scheduler, weights ...uint16) model.VirtualService {
	s := model.VirtualService{Frontend: flowVIP, Scheduling: model.Scheduling{Scheduler: scheduler}}
	for i, weight := range weights {
		s.Backends = append(s.Backends, flowBackend(i+1, weight))
	}
	return s
}

// lastBackends returns a virtual service with only the last backends of flowService.
func lastBackends(count int, weights []uint16) model.VirtualService {
	s := flowService(model.MaglevByPort, weights...)
	s.Backends = s.Backends[len(weights)-count:]
	return s
}

// backendsByFlow applies a history of states of one virtual service to a fresh node. It returns the backend of each
// flow in the last state, by source port. The backend is empty if the flow gets no answer.
func backendsByFlow(t *testing.T, history ...model.VirtualService) []string {
	t.Helper()
	return backendsByFlowAfter(t, func(k *Kernel) {
		for _, state := range history {
			apply(t, k, state)
			sortBackends(t, k, state.Frontend)
		}
	})
}

// backendsByFlowAfter is like mapping, for a function that programs the node.
func backendsByFlowAfter(t *testing.T, program func(*Kernel)) []string {
	t.Helper()
	out := make([]string, flows)
	netnstest.New(t).Do(func() error {
		addresses := []string{flowVIP.Addr.String() + "/32", "10.9.2.1/32"}
		for i := range 8 {
			addresses = append(addresses, flowBackend(i+1, 1).Addr.Addr().String()+"/32")
		}
		if err := netnstest.Dummy("eth0", addresses...); err != nil {
			return err
		}
		for i := range 8 {
			conn, err := net.ListenPacket("udp", flowBackend(i+1, 1).Addr.String())
			if err != nil {
				return err
			}
			t.Cleanup(func() { conn.Close() })
			go func() {
				buffer := make([]byte, 16)
				for {
					_, from, err := conn.ReadFrom(buffer)
					if err != nil {
						return
					}
					_, _ = conn.WriteTo([]byte(fmt.Sprint(i+1)), from)
				}
			}()
		}
		k, err := New(Config{})
		if err != nil {
			return err
		}
		t.Cleanup(k.Close)
		program(k)
		for i := range out {
			out[i], err = backendForPort(20000 + i)
			if err != nil {
				return err
			}
		}
		return nil
	})
	return out
}

// backendForPort sends a packet to the VIP from a source port and returns the name of the backend that
// answered.
func backendForPort(port int) (string, error) {
	conn, err := net.DialUDP("udp", &net.UDPAddr{IP: net.IPv4(10, 9, 2, 1), Port: port},
		net.UDPAddrFromAddrPort(netip.AddrPortFrom(flowVIP.Addr, flowVIP.Port)))
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := conn.Write([]byte("who")); err != nil {
		return "", nil // the flow was rejected, so it has no backend
	}
	buffer := make([]byte, 16)
	length, err := conn.Read(buffer)
	if err != nil {
		return "", nil // the flow was rejected, so it has no backend
	}
	return string(buffer[:length]), nil
}

func countMoved(a, b []string) (count int) {
	for i := range a {
		if a[i] != b[i] {
			count++
		}
	}
	return count
}

// TestKernelAllNodesSendAFlowToTheSameBackend compares two nodes. On the first, backends came,
// drained and came back. The second is programmed from scratch, like a node that takes over after a
// reboot.
func TestKernelAllNodesSendAFlowToTheSameBackend(t *testing.T) {
	all := []uint16{1, 1, 1, 1, 1, 1, 1, 1}
	drained := []uint16{1, 1, 0, 1, 1, 1, 1, 1}
	heavier := []uint16{3, 1, 0, 1, 1, 5, 1, 1}
	for name, history := range map[string][]model.VirtualService{
		"after a drain": {flowService(model.MaglevByPort, all...),
			flowService(model.MaglevByPort, drained...)},
		"after a drain and its end": {flowService(model.MaglevByPort, all...),
			flowService(model.MaglevByPort, drained...), flowService(model.MaglevByPort, all...)},
		"after a change of weights": {flowService(model.MaglevByPort, all...),
			flowService(model.MaglevByPort, heavier...)},
		"after another scheduler": {flowService(rr, all...),
			flowService(model.MaglevByPort, drained...)},
		"after backends came in descending order": {lastBackends(2, all), lastBackends(5, all), lastBackends(8, all)},
		"after a backend came during a drain":     {lastBackends(7, drained), lastBackends(8, drained)},
		"after a drain, by source address only": {flowService(model.Maglev, all...),
			flowService(model.Maglev, drained...)},
	} {
		t.Run(name, func(t *testing.T) {
			seen := backendsByFlow(t, history...)
			fresh := backendsByFlow(t, history[len(history)-1])
			if count := countMoved(seen, fresh); count != 0 {
				t.Errorf("%d of %d flows get another backend on a fresh node", count, flows)
			}
			if slices.Contains(seen, "") {
				t.Error("some flows were refused")
			}
		})
	}
	// A different order of the backends gives a different table, so the comparison is meaningful.
	last := flowService(model.MaglevByPort, all...)
	unsorted := backendsByFlowAfter(t, func(k *Kernel) {
		for _, count := range []int{2, 5, 8} {
			apply(t, k, lastBackends(count, all))
		}
	})
	if countMoved(backendsByFlow(t, last), unsorted) == 0 {
		t.Error("the order of the backends moves no flow: the comparison is meaningless")
	}
}

// TestKernelFullBackendGetsNoNewConnections opens more connections than two backends accept.
func TestKernelFullBackendGetsNoNewConnections(t *testing.T) {
	netnstest.New(t).Do(func() error {
		addresses := []string{flowVIP.Addr.String() + "/32"}
		s := model.VirtualService{Frontend: model.Frontend{Addr: flowVIP.Addr, Port: 80, Proto: model.TCP},
			Scheduling: model.Scheduling{Scheduler: model.MaglevByPort}}
		for i := 1; i <= 2; i++ {
			b := flowBackend(i, 1)
			b.MaxConnections = 4
			s.Backends = append(s.Backends, b)
			addresses = append(addresses, b.Addr.Addr().String()+"/32")
		}
		if err := netnstest.Dummy("eth0", addresses...); err != nil {
			return err
		}
		for _, b := range s.Backends {
			listener, err := net.Listen("tcp", b.Addr.String())
			if err != nil {
				return err
			}
			t.Cleanup(func() { listener.Close() })
		}
		k, err := New(Config{})
		if err != nil {
			return err
		}
		t.Cleanup(k.Close)
		apply(t, k, s)
		open := 0
		for range 12 {
			if conn, err := net.Dial("tcp",
				netip.AddrPortFrom(s.Addr, s.Port).String()); err == nil {
				t.Cleanup(func() { conn.Close() })
				open++
			}
		}
		if open != 8 {
			t.Errorf("two backends with a limit of 4 connections have %d, want 8", open)
		}
		return nil
	})
}
