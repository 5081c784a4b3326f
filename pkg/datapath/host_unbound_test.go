package datapath_test

import (
	"errors"
	"net"
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// After a failure, two nodes may each think that the other node holds the VIP, because of old neighbour entries.
// Packets would then bounce between them until the TTL expires, and the client would get an ICMP error and give up.
// They must be dropped silently, so that the client retries.
func TestKernelPacketsDoNotLoopBetweenNodes(t *testing.T) {
	netnstest.Require(t)
	lan := netnstest.NewLAN(t)
	client := lan.Host("10.0.0.10/24", "fd00::10/64")
	nodes := []*netnstest.Space{
		lan.Host("10.0.0.1/24", "fd00::1/64"), lan.Host("10.0.0.2/24", "fd00::2/64"),
	}
	state := model.NodeState{VIPs: model.Closed(netip.MustParseAddr(vips[0]), netip.MustParseAddr(vips[1]))}
	macs := make([]net.HardwareAddr, len(nodes))
	for i, space := range nodes {
		space.Do(func() (err error) { macs[i], err = netnstest.MAC("eth0", nil); return err })
		newNode(t, space).apply(state)
	}
	for _, vip := range vips {
		client.Learn(vip, macs[0])
		nodes[0].Learn(vip, macs[1])
		nodes[1].Learn(vip, macs[0])
		_, _, err := client.AskBriefly("tcp", "", vip, 80)
		if failure := net.Error(nil); !errors.As(err, &failure) || !failure.Timeout() {
			t.Errorf("a client of %s got %v, want a timeout", vip, err)
		}
	}
}

// A node that is becoming a DSR backend has the VIP a moment before its IPVS service is gone, and may send a packet back to the holder.
func TestKernelClientsRetryWhileTwoNodesBalanceToEachOther(t *testing.T) {
	netnstest.Require(t)
	lan := netnstest.NewLAN(t)
	client := lan.Host("10.0.0.10/24", "fd00::10/64")
	addresses := [][]string{{"10.0.0.1", "fd00::1"}, {"10.0.0.2", "fd00::2"}}
	for i, own := range addresses {
		n := &network{t: t, node: newNode(t, lan.Host(own[0]+"/24", own[1]+"/64"))}
		for family, other := range addresses[1-i] {
			n.services = append(n.services, model.VirtualService{
				Frontend:   model.Frontend{Addr: netip.MustParseAddr(vips[family]), Port: 80, Proto: model.TCP},
				Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "rr"}},
				Backends:   []model.Backend{{Addr: netip.AddrPortFrom(netip.MustParseAddr(other), 80), Weight: 1, Forwarding: model.Direct}},
			})
		}
		n.apply()
	}
	for _, vip := range vips {
		_, _, err := client.AskBriefly("tcp", "", vip, 80)
		if failure := net.Error(nil); !errors.As(err, &failure) || !failure.Timeout() {
			t.Errorf("a client of %s got %v, want a timeout", vip, err)
		}
	}
}
