package leaseless

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// testPort is the port of the hosts on the loopback interface.
const testPort = 37476

// wire is a LAN of electors that exchange real messages. Each elector has an address of the loopback interface. wire
// answers probes like the kernels of the hosts.
type wire struct {
	*testing.T
	mu    sync.Mutex
	hosts []*wireHost
}

type wireHost struct {
	*Elector
	name string
	stop context.CancelFunc
	done chan struct{}
}

func loopback(host int) netip.Addr { return netip.AddrFrom4([4]byte{127, 0, 76, byte(host + 1)}) }

func (w *wire) start(index int) *wireHost {
	h := &wireHost{name: fmt.Sprintf("lb%d", index+1), done: make(chan struct{})}
	h.Elector = New(Config{
		Host: h.name, Port: testPort, Clock: election.BootTime, Notify: func() {},
		Probe: func(_ context.Context, vips []string) (map[string]model.AddressClaim, error) {
			used := map[string]model.AddressClaim{}
			for _, vip := range vips {
				if holders := w.holders(vip, h); len(holders) > 0 {
					used[vip] = model.AddressClaim{MAC: "02:" + holders[0]}
				}
			}
			return used, nil
		},
		Answers: func(context.Context, netip.Addr) (bool, error) { return true, nil },
		Ping: func(_ context.Context, vip netip.Addr) (bool, error) {
			return len(w.holders(viprequest.VIPName(vip), h)) > 0, nil
		},
		Metrics: NewMetrics(prometheus.NewRegistry()),
	})
	h.SetHosts(map[string][]netip.Addr{testVIP: {loopback(0), loopback(1), loopback(2)}}, "file")
	h.SetInfo(election.Info{Addresses: []netip.Addr{loopback(index)}})
	ctx, cancel := context.WithCancel(w.Context())
	h.stop = cancel
	go func() {
		defer close(h.done)
		if err := h.Run(ctx); err != nil {
			w.Error(err)
		}
	}()
	w.Cleanup(h.end)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hosts = append(w.hosts, h)
	return h
}

// TestElectorKeepsInheritedVIPsUntilItKnowsItsHost calls an Elector as a starting speaker does: the
// speaker has bound no VIP yet.
func TestElectorKeepsInheritedVIPsUntilItKnowsItsHost(t *testing.T) {
	w := &wire{T: t}
	e := New(Config{Host: "lb1", Port: testPort, Clock: election.BootTime, Notify: func() {}})
	e.SetHosts(map[string][]netip.Addr{testVIP: {loopback(0)}}, "file")
	e.SetBound(map[string]bool{testVIP: true})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- e.Run(ctx) }()
	time.Sleep(2 * heartbeatInterval)
	e.SetBound(map[string]bool{})
	if e.Status().Settled {
		t.Error("the host takes part before it knows its addresses")
	}
	e.SetInfo(election.Info{Addresses: []netip.Addr{loopback(0)}})
	w.eventually("the elector decides", func() bool { return e.Status().Settled })
	if hold := e.Status().Hold; !slices.Equal(hold, []string{testVIP}) {
		t.Errorf("the host holds %v, want the inherited VIP", hold)
	}
	cancel()
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func (h *wireHost) end() {
	h.stop()
	<-h.done
}

// holders lists the hosts that hold a VIP, except the host "without".
func (w *wire) holders(vip string, without *wireHost) (names []string) {
	w.mu.Lock()
	hosts := slices.Clone(w.hosts)
	w.mu.Unlock()
	for _, h := range hosts {
		holds := h != without && slices.Contains(h.Status().Hold, vip)
		if holds && h.PermitUntil() > election.BootTime() {
			names = append(names, h.name)
		}
	}
	return names
}

// holder waits until the hosts agree on the only holder of the VIP, and returns the holder and a
// standby. On a busy machine any host may be the first.
func (w *wire) holder(hosts ...*wireHost) (holder, other *wireHost) {
	w.Helper()
	w.eventually("all hosts name the same holder", func() bool {
		names := w.holders(testVIP, nil)
		for _, h := range hosts {
			if named, _ := h.Holder(testVIP); len(names) != 1 || named != names[0] {
				return false
			}
			if h.name == names[0] {
				holder = h
			} else {
				other = h
			}
		}
		return holder != nil
	})
	return holder, other
}

func (w *wire) eventually(what string, done func() bool) {
	w.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(end) {
			w.Fatalf("this did not happen within a minute: %s", what)
		}
	}
}

func TestThreeHostsKeepOneHolderThroughFailureAndMove(t *testing.T) {
	w := &wire{T: t}
	hosts := []*wireHost{w.start(0), w.start(1), w.start(2)}

	// Killed: the kernel has the VIP until its lifetime ends.
	killed, _ := w.holder(hosts...)
	killed.end()
	hosts = slices.DeleteFunc(hosts, func(h *wireHost) bool { return h == killed })
	holder, other := w.holder(hosts...)
	t.Logf("%s took the VIP: %s", holder.name, holder.Why(testVIP))

	// Moved: the neighbours hear the successor for 2 s. After a stall of a busy machine the hosts rightly refuse a move,
	// until they have heard each other again.
	w.eventually("the holder accepts a move", func() bool {
		holder, other = w.holder(hosts...)
		err := holder.Move(testVIP, other.name)
		if err != nil {
			t.Log(err)
		}
		return err == nil
	})
	w.eventually("the old and the new holder both serve the VIP", func() bool {
		return len(w.holders(testVIP, nil)) == 2
	})
	for range 2 {
		holder.HeardAnnouncement(testVIP, "02:"+other.name)
		time.Sleep(handOverMin)
	}
	if moved, _ := w.holder(hosts...); moved != other {
		t.Errorf("%s has the VIP after its move to %s", moved.name, other.name)
	}

	// Stopped: the VIP goes to a host that runs.
	other.HandOverAll()
	if left, _ := w.holder(hosts...); left == other {
		w.eventually("the VIP has left "+other.name, func() bool {
			return len(other.Status().Hold) == 0
		})
	}
	other.end()
	if err := other.Resign(t.Context()); err != nil {
		t.Error(err)
	}
	w.eventually("the last host finds all peers silent", func() bool {
		return !slices.ContainsFunc(holder.Peers(), func(p Peer) bool { return p.SilentFor < peerTimeout })
	})
	if holder.CanHandOver() {
		t.Error("CanHandOver is true, but no other host runs")
	}
}

func TestAHostWithTheSameNameIsListedWhileItSends(t *testing.T) {
	now := election.Instant(0).Add(time.Hour)
	e := New(Config{Host: "vm", Port: testPort, Clock: func() election.Instant { return now }, Notify: func() {}})
	e.SetHosts(map[string][]netip.Addr{testVIP: {loopback(0), loopback(1), loopback(2)}}, "file")
	e.SetInfo(election.Info{Addresses: []netip.Addr{loopback(0)}})
	expect := func(want ...bool) {
		t.Helper()
		var got []bool
		for _, peer := range e.Peers() {
			got = append(got, peer.SameName)
		}
		if !slices.Equal(got, want) {
			t.Errorf("SameName of the peers is %v, want %v", got, want)
		}
	}
	message, err := (&codec{}).encode(heartbeat{Version: heartbeatVersion, Host: "vm", Addresses: []netip.Addr{loopback(1)}})
	if err != nil {
		t.Fatal(err)
	}
	expect(false, false)
	e.receive(t.Context(), loopback(1), message)
	expect(true, false)
	now = now.Add(presentFor)
	expect(false, false)
}
