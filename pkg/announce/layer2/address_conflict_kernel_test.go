package layer2

import (
	"bytes"
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

// runAnnouncer runs an Announcer on a host until the test ends.
func runAnnouncer(t *testing.T, host *netnstest.Space, cfg Config) *Announcer {
	t.Helper()
	cfg.Allowed = allowAll
	a := New(cfg)
	ctx, cancel := context.WithCancel(t.Context())
	host.Go(func() { a.Run(ctx) })
	t.Cleanup(cancel)
	return a
}

// capture records frames that arrive at a host.
type capture struct {
	mu     sync.Mutex
	frames [][]byte
	times  []time.Time
}

// startCapture captures the frames that a filter accepts.
func startCapture(t *testing.T, host *netnstest.Space, protocol int, filter []bpf.Instruction) *capture {
	t.Helper()
	var conn *packet.Conn
	host.Do(func() error {
		ifi, err := net.InterfaceByName("eth0")
		if err != nil {
			return err
		}
		program, err := bpf.Assemble(filter)
		if err != nil {
			return err
		}
		conn, err = packet.Listen(ifi, packet.Raw, protocol, &packet.Config{Filter: program})
		return err
	})
	c := &capture{}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			frame := make([]byte, maxNDPFrame)
			n, _, err := conn.ReadFrom(frame)
			if err != nil {
				return
			}
			c.mu.Lock()
			c.frames, c.times = append(c.frames, frame[:n]), append(c.times, time.Now())
			c.mu.Unlock()
		}
	}()
	t.Cleanup(func() { _ = conn.Close(); <-done })
	return c
}

// announcementTimes returns when an address was announced. Probes and answers to probes do not count.
func (c *capture) announcementTimes(addr netip.Addr) (times []time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, frame := range c.frames {
		of, _ := claimedOrProbedAddr(frame)
		if _, probing := parseSender(frame); of == addr && !probing && frame[0]&1 == 1 {
			times = append(times, c.times[i])
		}
	}
	return times
}

// claimLog collects the calls of Config.Seen.
type claimLog struct {
	mu  sync.Mutex
	all []model.AddressClaim
}

func (s *claimLog) add(one model.AddressClaim) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.all = append(s.all, one)
}

func (s *claimLog) has(addr, mac string, probing bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.all, func(one model.AddressClaim) bool {
		return one.Addr == netip.MustParseAddr(addr) && one.MAC == mac &&
			one.Interface == "eth0" &&
			one.Probing == probing
	})
}

func TestKernelProbeFindsTheUserOfAnAddress(t *testing.T) {
	netnstest.Require(t)
	lan := netnstest.NewLAN(t)
	other, host := lan.Host("10.0.0.10/24", "fd00::10/64"), lan.Host("10.0.0.1/24", "fd00::1/64")
	other.Address("eth0", "10.0.0.100/32", "fd00::100/128")
	a := runAnnouncer(t, host, Config{})
	free4, free6 := binding("eth0", "10.0.0.101"), binding("eth0", "fd00::101")
	found, err := a.Probe(t.Context(), []model.Binding{vip4, free4, vip6, free6})
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range []model.Binding{vip4, vip6} {
		if got := found[b.Addr]; got.MAC != macOf(other).String() || got.Interface != "eth0" ||
			got.Probing {
			t.Errorf("found %+v at %s, want the host %s", got, b.Addr, macOf(other))
		}
	}
	if len(found) != 2 {
		t.Errorf("found %v, want two", slices.Collect(maps.Keys(found)))
	}
	if mac := other.Neighbour("10.0.0.101"); mac != nil {
		t.Errorf("the probe put %s into the neighbour table of the other host", mac)
	}
}

func TestKernelDuplicateAddressDetectionOfAnotherHostFails(t *testing.T) {
	netnstest.Require(t)
	lan := netnstest.NewLAN(t)
	other, host := lan.Host("fd00::10/64"), lan.Host("fd00::1/64")
	host.Address("eth0", "fd00::100/128")
	ndps := startCapture(t, other, unix.ETH_P_IPV6, ndpFilter)
	seen := &claimLog{}
	runAnnouncer(t, host, Config{Seen: seen.add}).Set([]model.Binding{vip6})
	netnstest.Eventually(t, "the announcement", 5*time.Second, func() bool {
		return len(ndps.announcementTimes(vip6.Addr)) > 0
	})
	other.Do(func() error { return netnstest.Detect("eth0", "fd00::100/128") })
	netnstest.Eventually(t, "the sighting", 10*time.Second, func() bool {
		return seen.has("fd00::100", macOf(other).String(), true)
	})
	netnstest.Eventually(t, "the failure of the other host's detection", 10*time.Second,
		func() bool {
			var flags int
			other.Do(func() (err error) {
				flags, _, _, _, err = netnstest.Lifetimes("fd00::100/128")
				return err
			})
			return flags&unix.IFA_F_DADFAILED != 0
		})
}

// After the previous holder's last answer, a neighbour sends no ARP or NDP request for half a minute. The test's
// deadline is shorter, so only an announcement can make it pass.
func TestKernelNeighbourLearnsTheNewHolderAfterARelease(t *testing.T) {
	netnstest.Require(t)
	lan := netnstest.NewLAN(t)
	before, host := lan.Host("10.0.0.10/24", "fd00::10/64"), lan.Host("10.0.0.1/24", "fd00::1/64")
	neighbour := lan.Host("10.0.0.2/24", "fd00::2/64")
	arps := startCapture(t, neighbour, unix.ETH_P_ARP, arpFilter)
	ndps := startCapture(t, neighbour, unix.ETH_P_IPV6, ndpFilter)
	last := runAnnouncer(t, before, Config{})
	var next *Announcer
	next = runAnnouncer(t, host, Config{Seen: func(s model.AddressClaim) {
		next.Repeat(model.Binding{Addr: s.Addr, Interface: s.Interface})
	}})
	host.Address("eth0", "10.0.0.100/32", "fd00::100/128")
	next.Set([]model.Binding{vip4, vip6})
	netnstest.Eventually(t, "the burst of the new holder", 30*time.Second, func() bool {
		return len(arps.announcementTimes(vip4.Addr)) >= burstCount &&
			len(ndps.announcementTimes(vip6.Addr)) >= burstCount
	})
	for _, vip := range []string{"10.0.0.100", "fd00::100"} {
		neighbour.Learn(vip, macOf(before))
	}
	last.Ask([]model.Binding{vip4, vip6})
	netnstest.Eventually(t, "the neighbour knows the new holder", 8*time.Second, func() bool {
		return bytes.Equal(neighbour.Neighbour("10.0.0.100"), macOf(host)) &&
			bytes.Equal(neighbour.Neighbour("fd00::100"), macOf(host))
	})
}
