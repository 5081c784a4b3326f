package proxyproto

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func frontendNumber(i int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), 80)
}

// crowded returns shares with the Services 0 to 99 of one namespace, and the Service 100 of another.
func crowded(slots int, room int64) *fairShareLimiter {
	s, services := newFairShareLimiter(slots, room), model.RelayServices{frontendNumber(100): "modest/web"}
	for i := range 100 {
		services[frontendNumber(i)] = fmt.Sprint("greedy/web-", i)
	}
	s.setServices("test", services)
	return s
}

// fill opens connections to some frontends until all are rejected, and returns their number.
func (s *fairShareLimiter) fill(first, frontends int) (connections int) {
	for i := range frontends {
		for s.admitConnection(frontendNumber(first+i)) != nil {
			connections++
		}
	}
	return connections
}

func TestANamespaceLeavesRoomForOthers(t *testing.T) {
	for name, s := range map[string]*fairShareLimiter{"memory": crowded(600, 6000), "descriptors": crowded(6000, 600)} {
		got := [4]int{s.fill(0, 1), s.fill(1, 1), s.fill(2, 98), s.fill(100, 1)}
		if want := [4]int{300, 75, 25, 100}; got != want {
			t.Errorf("limited by %s, the first Service, its sibling, all other siblings and a stranger get %v "+
				"connections, want %v", name, got, want)
		}
	}
}

func TestVIPsThatNoSpeakerHasNamedShareLikeANamespace(t *testing.T) {
	if got := newFairShareLimiter(600, 600).fill(0, 100); got != 400 {
		t.Errorf("they get %d of 600 connections, want 400", got)
	}
}

func TestVIPsOfAFileAreNoNamespace(t *testing.T) {
	s := newFairShareLimiter(600, 600)
	s.setServices("test", model.RelayServices{frontendNumber(0): "lb.yaml/shop", frontendNumber(1): "lb.yaml/mail"})
	if got := s.fill(0, 2); got != 300+150 {
		t.Errorf("they get %d of 600 connections, want half, and half of the rest", got)
	}
}

func TestSlowClientsOfOneNamespaceShutNobodyOut(t *testing.T) {
	s := crowded(640, 640)
	greedy, modest := s.admitConnection(frontendNumber(0)), s.admitConnection(frontendNumber(100))
	if !s.chargeMemory(greedy, 5000) || s.admitConnection(frontendNumber(1)) != nil {
		t.Error("the namespace of the slow clients is within its share")
	}
	if s.chargeMemory(modest, 9) || s.fill(100, 1) != 10 {
		t.Errorf("another namespace has %d slots, want 20 within its share", modest.memorySlots)
	}
}

func TestSharesForgetANamespaceWithItsLastService(t *testing.T) {
	s := crowded(600, 600)
	s.release(s.admitConnection(frontendNumber(0)), 1, "")
	open := s.admitConnection(frontendNumber(100))
	s.setServices("test", model.RelayServices{})
	if len(s.usageByNamespace) != 1 || s.usageByNamespace["modest"] != open.namespaceUsage {
		t.Errorf("the namespaces are %v, want only the one with a connection", s.usageByNamespace)
	}
}
