package leaseless

import (
	"net/netip"
	"strings"
	"testing"
	"time"
)

func TestThePortIsBlamedOnlyWhileAHostIsUnheard(t *testing.T) {
	p := newFixture(t)
	p.port = 7000
	expect := func(mac, want, unwanted string) {
		t.Helper()
		if why := p.reasonToWait(p.now, "web", mac); !strings.Contains(why, want) || strings.Contains(why, unwanted) {
			t.Errorf("the reason is %q, want %q without %q", why, want, unwanted)
		}
	}
	expect(peerMAC, "UDP port 7000", "conflictDetection") // disabling conflictDetection here would cause two holders
	p.receiveHeartbeat(1, func(b *heartbeat) { b.MACs = []string{peerMAC} })
	p.receiveHeartbeat(3, nil)
	expect("02:00:00:00:00:99", "conflictDetection", "UDP")
	expect(peerMAC, "a program other than", "UDP")
	p.advance(5 * time.Second)
	expect(peerMAC, "UDP port 7000", "conflictDetection")
	p.settings.ConflictRemedies = map[string]string{"web": "Set arp_ignore"}
	expect("02:00:00:00:00:99", "Set arp_ignore", "emove the address")
}

func TestANewHostListensUntilItHasHeardAllPeersOrWaitedInVain(t *testing.T) {
	p := newFixture(t)
	p.receiveHeartbeat(1, nil)
	if !p.isListening(p.now) || p.isListening(p.now.Add(listenFor)) {
		t.Error("the host does not wait for lb3, or waits too long")
	}
	p.receiveHeartbeat(3, nil)
	if p.isListening(p.now) {
		t.Error("the host waits although it has heard all peers")
	}
}

func TestAHostThatNoVIPListsStillExchangesHeartbeats(t *testing.T) {
	p := newFixture(t)
	p.setSettings(Settings{Hosts: []netip.Addr{address(1), address(2)}})
	p.setHosts(map[string][]netip.Addr{testVIP: {address(1)}}, "file")
	if len(p.own) != 1 || len(p.peerAddresses()) != 1 {
		t.Errorf("it sends from %v to %v", p.own, p.peerAddresses())
	}
	p.advance(time.Minute)
	p.wantHolds(false, "without being listed")

	p.setSettings(Settings{Hosts: []netip.Addr{address(1), address(2), address(3)}})
	p.setHosts(map[string][]netip.Addr{testVIP: {address(1)}}, "file")
	if peers := p.listPeers(p.now); len(peers) != 1 || peers[0].Addresses[0] != address(1) {
		t.Errorf("the silent peers are %v, want only the host of the VIP", peers)
	}

	p.setHosts(nil, "file")
	if len(p.listed) > 0 {
		t.Errorf("without Layer 2 VIPs, the hosts %v exchange heartbeats", p.listed)
	}
}
