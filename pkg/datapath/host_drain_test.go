package datapath_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// patience is the timeout for every wait on the kernel.
const patience = time.Minute

// weigh sets the weight of the holder's backends whose addresses end in one of the suffixes.
func (n *network) weigh(weight uint16, suffixes ...string) {
	for i := range n.services {
		backends := slices.Clone(n.services[i].Backends)
		for j, b := range backends {
			if slices.ContainsFunc(suffixes,
				func(s string) bool { return strings.HasSuffix(b.Addr.Addr().String(), s) }) {
				backends[j].Weight = weight
			}
		}
		n.services[i].Backends = backends
	}
	n.apply()
}

// listen starts a TCP server on port 8081 of each backend, and forwards port 81 of the VIPs to these servers.
func (n *network) listen(serve func(conn net.Conn, backend string)) {
	for i, backend := range n.backends {
		var listener net.Listener
		backend.Do(func() (err error) {
			listener, err = net.Listen("tcp", ":8081")
			return err
		})
		n.t.Cleanup(func() { listener.Close() })
		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				go func() {
					defer conn.Close()
					serve(conn, fmt.Sprintf("b%d", i+1))
				}()
			}
		}()
	}
	for _, s := range slices.Clone(n.services) {
		if s.Proto == model.TCP {
			s.Port, s.Backends = 81, slices.Clone(s.Backends)
			for j := range s.Backends {
				s.Backends[j].Addr = netip.AddrPortFrom(s.Backends[j].Addr.Addr(), 8081)
			}
			n.services = append(n.services, s)
		}
	}
	n.apply()
}

// If all backends are closed or there are none, clients must get an error instead of silence.
func TestKernelClientsAreRefusedWithoutABackend(t *testing.T) {
	n := buildHost(t)
	refused := func(what string) {
		t.Helper()
		for i, vip := range vips {
			if name, _, err := n.client.Ask("udp", clients[i], vip,
				80); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("%s: UDP %s: answered by %q, error %v, want ECONNREFUSED",
					what, vip, name, err)
			}
			// A client that is in connect(2) when the ICMP error arrives notices the error only
			// after its next SYN, 1 s later.
			err := n.client.Try(func() error {
				conn, err := net.DialTimeout("tcp", net.JoinHostPort(vip, "80"), patience)
				if err == nil {
					conn.Close()
				}
				return err
			})
			if !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("%s: TCP %s: error %v, want ECONNREFUSED", what, vip, err)
			}
		}
	}
	n.weigh(0, "21", "22")
	refused("with weights of 0")
	for i := range n.services {
		n.services[i].Backends = nil
	}
	n.apply()
	refused("without backends")
}

// flows returns the holder's conntrack entries for port 80 of a VIP: see netnstest.Flows.
func (n *network) flows(vip string) (found []string) {
	n.t.Helper()
	n.holder.Do(func() error {
		all, err := netnstest.Flows()
		for _, flow := range all {
			if strings.HasPrefix(flow, net.JoinHostPort(vip, "80")+" ") {
				found = append(found, flow)
			}
		}
		return err
	})
	return found
}

// The conntrack entry of a flow must disappear with its backend even if the client is silent
// (vs.expire_nodest_conn and vs.conntrack). Otherwise the entry would keep directing the flow's
// packets.
func TestKernelRemovedBackendLosesItsConntrackEntries(t *testing.T) {
	n := buildHost(t)
	for i, vip := range vips {
		for range 2 {
			if _, _, err := n.client.Ask("udp", clients[i], vip, 80); err != nil {
				t.Fatal(err)
			}
		}
		removed := net.JoinHostPort([]string{"10.0.0.21", "fd00::21"}[i], "8080")
		if before := n.flows(vip); len(before) != 2 ||
			!slices.Contains(before, net.JoinHostPort(vip, "80")+" "+removed) {
			t.Fatalf("%s: flows before the removal: %v, want one to each backend", vip, before)
		}
		for j := range n.services {
			n.services[j].Backends = slices.DeleteFunc(slices.Clone(n.services[j].Backends),
				func(b model.Backend) bool {
					return b.Addr.String() == removed
				})
		}
		n.apply()
		netnstest.Eventually(t, "the end of the removed backend's flow of "+vip, patience,
			func() bool {
				return !strings.Contains(strings.Join(n.flows(vip), ","), removed)
			})
		if after := n.flows(vip); len(after) != 1 {
			t.Errorf("%s: flows after the removal: %v, want only one", vip, after)
		}
	}
}
