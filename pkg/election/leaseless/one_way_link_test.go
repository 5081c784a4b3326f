package leaseless

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/seeds"
)

// TestAHostThatOnlySendsLosesItsVIPs cuts all packets to one host. The host has one VIP, and takes the other VIP.
// Later the host's own messages end, too, as when its ARP entries expire.
func TestAHostThatOnlySendsLosesItsVIPs(t *testing.T) {
	playCases(t, 50, brokenRules{allReceive: true}, func(s *sim) string {
		cut := s.settle()
		for i := range s.hosts {
			s.lan[i][cut.index] = i == cut.index
		}
		for i := range s.hosts {
			s.after(20*time.Second+s.randomDuration(30*time.Second), func() { s.drops[cut.index][i] = true })
		}
		without := map[string]time.Duration{}
		for end := s.now + 2*time.Minute; s.now < end; s.step() {
			for _, vip := range s.vips {
				if to := s.client[vip]; to == cut || !s.has(to, vip) {
					without[vip] += tick
				}
			}
		}
		for vip, sum := range without {
			if sum > 3*time.Second {
				return fmt.Sprintf("a client of %s had no answer for %v in all", vip, sum)
			}
		}
		s.heal()
		s.settle()
		for _, vip := range s.vips {
			if names := s.holders(vip); !slices.Equal(names, []string{s.client[vip].name}) {
				return fmt.Sprintf("after the repair %v hold %s, and the client sends to %s", names, vip, s.client[vip].name)
			}
		}
		return ""
	})
}

// TestAHostBehindAFirewallWinsAfterASplit lets one host hear no messages. It still receives other packets, and
// cannot learn of a second holder.
func TestAHostBehindAFirewallWinsAfterASplit(t *testing.T) {
	playCases(t, 50, brokenRules{noneReceives: true}, func(s *sim) string {
		deaf := s.settle()
		for i := range s.hosts {
			s.lan[i][deaf.index], s.drops[i][deaf.index] = i == deaf.index, true
		}
		_ = s.run(s.now+10*time.Second+s.randomDuration(time.Second), nil)
		s.connectAll()
		_ = s.run(s.now+bothMost, nil)
		for _, vip := range s.vips {
			if names := s.holders(vip); !slices.Equal(names, []string{deaf.name}) {
				return fmt.Sprintf("%v hold %s, want only %s", names, vip, deaf.name)
			}
		}
		return ""
	})
}

// TestADualStackHostThatOnlySendsLosesItsVIP lets a message arrive from the peer's other address while the probe for
// its first address is open.
func TestADualStackHostThatOnlySendsLosesItsVIP(t *testing.T) {
	p := newFixture(t)
	sources := []netip.Addr{address(1), netip.MustParseAddr("2001:db8::1")}
	var asked []netip.Addr
	for i := range 100 {
		p.recordHeartbeat(p.now, sources[i%2], heartbeat{
			Version: heartbeatVersion, Host: "lb1", Seq: uint64(i + 1), File: "file", Addresses: sources,
			Holds: costs{testVIP: 0},
		})
		for _, addr := range asked {
			p.recordPeerProbeResult(p.now, addr, i < 2) // only the first probe gets an answer
		}
		next := p.next(p.now)
		asked = next.probePeers
		for _, vip := range next.probe {
			p.recordProbeResult(p.now, vip, false, "")
		}
		p.now = p.now.Add(heartbeatInterval)
	}
	if v := p.vips[testVIP]; !v.held {
		t.Errorf("lb2 does not hold the VIP: %s", p.reason(p.now, testVIP))
	}
}

func TestTheLastHostServesAlone(t *testing.T) {
	for seed := range seeds.Each(t, 10) {
		s := newSim(seed, simConfig{hosts: 2})
		last := s.settle()
		s.powerOff(s.hosts[1-last.index])
		s.settle()
		for end := s.now + 2*time.Minute; s.now < end; s.step() {
			if !s.has(last, s.vips[0]) || !s.has(last, s.vips[1]) {
				t.Fatalf("seed %d at %v: the last host lacks a VIP", seed, s.now)
			}
		}
	}
}
