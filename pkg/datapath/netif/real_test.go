package netif

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
)

// realKernel returns the interfaces of a new namespace: eth0 with 10.0.0.1/24 and fd00::1/64.
func realKernel(t testing.TB) *Kernel {
	t.Helper()
	netnstest.Enter(t)
	check(t, netnstest.Dummy("eth0", "10.0.0.1/24", "fd00::1/64"))
	k, err := New((&sysctl.Sysctls{}).EnableProxyNDP)
	check(t, err)
	t.Cleanup(k.Close)
	return k
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustListBound(t testing.TB, k *Kernel) []model.Binding {
	t.Helper()
	have, err := k.Bound()
	check(t, err)
	return have
}

func TestKernelListsInterfaces(t *testing.T) {
	k := realKernel(t)
	check(t, netnstest.Dummy("eth1"))
	check(t, netnstest.Link("eth1", false))
	check(t, bindOne(k, bindingOn("eth0", "10.9.9.9"), time.Minute))
	check(t, bindOne(k, bindingOn("eth0", "fd09::9"), time.Minute))
	have, err := k.Interfaces()
	check(t, err)
	// ignore the kernel's tunnel devices
	have = slices.DeleteFunc(have, func(i Interface) bool {
		return !strings.HasPrefix(i.Name, "eth")
	})
	for i := range have {
		if len(have[i].MAC) != 6 || have[i].Index == 0 {
			t.Errorf("%s has MAC %s and index %d", have[i].Name, have[i].MAC, have[i].Index)
		}
		have[i].MAC, have[i].Index = nil, 0
	}
	want := []Interface{newInterface("eth0", true, "10.0.0.0/24", "fd00::/64"), newInterface("eth1", false)}
	want[1].Disabled = true
	if diff := cmp.Diff(want, have, compareAddrs); diff != "" {
		t.Errorf("interfaces (-want +got):\n%s", diff)
	}
}

func TestKernelVIPsAreBoundAndUnbound(t *testing.T) {
	k := realKernel(t)
	vips := []model.Binding{bindingOn("eth0", "10.0.0.100"), bindingOn("eth0", "fd00::100")}
	if have := mustListBound(t, k); len(have) != 0 {
		t.Errorf("the node's own addresses are listed: %v", have)
	}
	for range 2 { // the second time it is a refresh
		for _, b := range vips {
			check(t, bindOne(k, b, 30*time.Second))
		}
	}
	if diff := cmp.Diff(vips, mustListBound(t, k), compareAddrs); diff != "" {
		t.Errorf("bound (-want +got):\n%s", diff)
	}
	for _, addr := range []string{"10.0.0.100/32", "fd00::100/128"} {
		flags, preferred, valid, found, err := netnstest.Lifetimes(addr)
		check(t, err)
		if !found || preferred != 0 || valid < 29 || valid > 30 {
			t.Errorf("%s: found %v, preferred_lft %d, valid_lft %d; want 0 and 30", addr, found,
				preferred, valid)
		}
		want := unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE | unix.IFA_F_DEPRECATED
		if strings.Contains(addr, ".") {
			want = unix.IFA_F_NOPREFIXROUTE | unix.IFA_F_DEPRECATED
		}
		if flags&want != want || flags&unix.IFA_F_TENTATIVE != 0 {
			t.Errorf("%s has flags %#x, want %#x among them and not to be tentative", addr, flags,
				want)
		}
	}
	for range 2 { // the second time the VIPs are already gone
		check(t, unbind(k, vips...))
	}
	if have := mustListBound(t, k); len(have) != 0 {
		t.Errorf("still bound: %v", have)
	}
	check(t, unbind(k, bindingOn("eth9", "10.0.0.100")))
}

// TestKernelBindDeletesTheOldNeighbourEntry checks that the previous holder gets no packets after
// the VIP has left this node.
func TestKernelBindDeletesTheOldNeighbourEntry(t *testing.T) {
	k := realKernel(t)
	link, err := k.linkByName("eth0")
	check(t, err)
	vips := []model.Binding{bindingOn("eth0", "10.0.0.100"), bindingOn("eth0", "fd00::100")}
	for _, b := range append(vips, bindingOn("eth0", "fd00::101")) {
		check(t, k.handle.NeighAdd(&netlink.Neigh{
			LinkIndex: link.Attrs().Index, IP: b.Addr.AsSlice(), HardwareAddr: net.HardwareAddr{2,
				0, 0, 0, 0, 9}, State: netlink.NUD_STALE,
		}))
	}
	for _, b := range vips {
		check(t, bindOne(k, b, time.Minute))
	}
	left, err := k.handle.NeighList(link.Attrs().Index, netlink.FAMILY_ALL)
	check(t, err)
	// ignore the kernel's own entries
	left = slices.DeleteFunc(left, func(n netlink.Neigh) bool {
		return n.State == netlink.NUD_NOARP
	})
	if len(left) != 1 || left[0].IP.String() != "fd00::101" {
		t.Errorf("neighbour entries after the bind: %v, want only fd00::101", left)
	}
}

func TestKernelVIPIsNeverASourceAddress(t *testing.T) {
	k := realKernel(t)
	check(t, bindOne(k, bindingOn("eth0", "fd00::100"), time.Minute))
	check(t, bindOne(k, bindingOn("eth0", "10.0.0.100"), time.Minute))
	for _, to := range []string{"[fd00::99]:9", "10.0.0.99:9"} {
		conn, err := net.Dial("udp", to)
		check(t, err)
		defer conn.Close()
		if from := netip.MustParseAddrPort(
			conn.LocalAddr().String()).Addr(); from != netip.MustParseAddr("fd00::1") &&
			from != netip.MustParseAddr("10.0.0.1") {
			t.Errorf("the node sends to %s from %s", to, from)
		}
	}
}

func TestKernelAddressExpiresAfterItsLifetime(t *testing.T) {
	k := realKernel(t)
	kept, left := []model.Binding{bindingOn("eth0", "10.0.0.100"), bindingOn("eth0", "fd00::100")},
		[]model.Binding{bindingOn("eth0", "10.0.0.101"), bindingOn("eth0", "fd00::101")}
	beforeBinding := time.Now()
	check(t, k.Refresh(append(left, kept...), 2*time.Second)) // Refresh also binds missing VIPs
	if have := mustListBound(t, k); len(have) != 4 {
		t.Fatalf("bound: %v", have)
	}
	start := time.Now()
	unbound := func() bool {
		return !slices.ContainsFunc(mustListBound(t, k), func(b model.Binding) bool {
			return b.Interface != "" && slices.Contains(left, b)
		})
	}
	// A stall of the test must not cause a failure. So measure the age before a read that finds the addresses, and
	// after a read that does not.
	for age := time.Since(start); !unbound(); age = time.Since(start) {
		if age > 3500*time.Millisecond {
			t.Fatalf("after %s still bound: %v", age, mustListBound(t, k))
		}
		check(t, k.Refresh(kept, 2*time.Second))
		time.Sleep(100 * time.Millisecond)
	}
	if took := time.Since(beforeBinding); took < 1500*time.Millisecond {
		t.Errorf("the addresses expired after %s, want about 2 s", took)
	}
	check(t, unbind(k, model.Binding{Addr: left[1].Addr})) // the proxy entry has no lifetime
	if diff := cmp.Diff(kept, mustListBound(t, k), compareAddrs); diff != "" {
		t.Errorf("bound (-want +got):\n%s", diff)
	}
}

func TestKernelBindErrorNamesTheCause(t *testing.T) {
	k := realKernel(t)
	if err := bindOne(k, bindingOn("eth9", "10.0.0.100"), time.Second); err == nil ||
		!strings.Contains(err.Error(), "bind 10.0.0.100 on eth9: the node has no such interface") {
		t.Errorf("bind on a missing interface: error %v", err)
	}
	check(t, netnstest.Sysctl("net/ipv6/conf/eth0/disable_ipv6", "1"))
	if err := bindOne(k, bindingOn("eth0", "fd00::100"), time.Second); err == nil ||
		!strings.Contains(err.Error(), "net.ipv6.conf.eth0.disable_ipv6=0") {
		t.Errorf("bind with disabled IPv6: error %v", err)
	}
	err := k.Refresh([]model.Binding{bindingOn("eth9", "10.0.0.1"), bindingOn("eth9", "10.0.0.2"),
		bindingOn("eth0", "10.0.0.100")}, time.Second)
	if err == nil || strings.Count(err.Error(), "\n") != 0 {
		t.Errorf("refresh with a missing interface: error %v, want one line", err)
	}
	if have := mustListBound(t, k); len(have) != 1 {
		t.Errorf("refresh with a missing interface: bound %v, want one VIP", have)
	}
}

func TestKernelConcurrentCallsSucceed(t *testing.T) {
	k := realKernel(t)
	var vips []model.Binding
	for i := range 50 {
		vips = append(vips, bindingOn("eth0", fmt.Sprintf("10.0.1.%d", i)))
	}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 5 {
				if err := k.Refresh(vips, 5*time.Second); err != nil {
					t.Error(err)
				}
				if _, err := k.Bound(); err != nil {
					t.Error(err)
				}
				if _, err := k.Interfaces(); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	if have := mustListBound(t, k); len(have) != len(vips) {
		t.Errorf("%d bound, want %d", len(have), len(vips))
	}
}

func TestKernelWatchReportsChangesButNoRefreshes(t *testing.T) {
	netnstest.Require(t)
	space := netnstest.New(t)
	space.Dummy("eth0", "10.0.0.1/24")
	var calls atomic.Int32
	ctx, cancel := context.WithCancel(t.Context())
	var k *Kernel
	space.Do(func() (err error) { k, err = New(nil); return err })
	defer k.Close()
	ended := make(chan struct{})
	space.Go(func() {
		defer close(ended)
		k.Watch(ctx, func() { calls.Add(1) })
	})
	defer func() { cancel(); <-ended }()

	netnstest.Eventually(t, "the first call", 10*time.Second, func() bool {
		return calls.Load() > 0
	})
	vip := bindingOn("eth0", "10.0.0.100")
	for what, f := range map[string]func() error{
		"binding":    func() error { return bindOne(k, vip, 30*time.Second) },
		"refreshing": func() error { return k.Refresh([]model.Binding{vip}, 30*time.Second) },
	} {
		time.Sleep(5 * debounce) // wait until Watch has reported all earlier changes
		before := calls.Load()
		space.Do(f)
		time.Sleep(5 * debounce)
		if n := calls.Load() - before; n != 0 {
			t.Errorf("%s a VIP made %d calls", what, n)
		}
	}
	for _, change := range []struct {
		what string
		make func() error
	}{
		{"the end of a VIP", func() error { return unbind(k, vip) }},
		{"a link going down", func() error { return netnstest.Link("eth0", false) }},
		{"a new network", func() error { return netnstest.Address("eth0", "10.1.0.1/24") }},
		{"an address like a VIP", func() error { return netnstest.Address("eth0", "10.0.0.200/32") }},
	} {
		time.Sleep(5 * debounce)
		before := calls.Load()
		space.Do(change.make)
		netnstest.Eventually(t, "a call for "+change.what, 10*time.Second, func() bool {
			return calls.Load() > before
		})
	}
	time.Sleep(5 * debounce)
	before := calls.Load()
	began := time.Now()
	const changes = 50
	space.Do(func() (err error) {
		for i := range changes {
			err = errors.Join(err, netnstest.Address("eth0", fmt.Sprintf("10.2.%d.1/24", i)))
		}
		return err
	})
	netnstest.Eventually(t, "a call for many changes", 10*time.Second, func() bool { return calls.Load() > before })
	time.Sleep(5 * debounce)
	if n := calls.Load() - before; time.Duration(n-1)*debounce > time.Since(began) {
		t.Errorf("%d changes within %v made %d calls", changes, time.Since(began), n)
	}
}

// The kernel returns an error for each VIP that has no neighbour entry, and for each VIP that is already removed. These
// errors must not overflow the netlink socket.
func TestKernelHundredsOfAnswersDoNotOverflow(t *testing.T) {
	k := realKernel(t)
	var vips []model.Binding
	for i := range 600 {
		vips = append(vips, model.Binding{Interface: "eth0", Addr: netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)})})
	}
	for _, failed := range []map[netip.Addr]error{k.Unbind(vips), k.Bind(vips, time.Minute)} {
		for _, err := range failed {
			t.Fatalf("%d VIPs failed: %v", len(failed), err)
		}
	}
}

func BenchmarkKernelRefresh(b *testing.B) {
	for _, n := range []int{1000} {
		b.Run(fmt.Sprintf("bindings=%d", n), func(b *testing.B) {
			k := realKernel(b)
			var vips []model.Binding
			for i := range n {
				vips = append(vips, model.Binding{Interface: "eth0",
					Addr: netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)})})
			}
			b.ReportAllocs()
			for b.Loop() {
				check(b, k.Refresh(vips, time.Minute))
			}
		})
	}
}

func TestKernelBoundIPv6AddressIsUsableAtOnce(t *testing.T) {
	netnstest.Require(t)
	lan := netnstest.NewLAN(t)
	space := lan.Host("fd00::1/64")
	var k *Kernel
	space.Do(func() (err error) {
		k, err = New((&sysctl.Sysctls{}).EnableProxyNDP)
		return err
	})
	t.Cleanup(k.Close)
	groups := func() (text string) {
		space.Do(func() error {
			data, err := os.ReadFile("/proc/thread-self/net/igmp6")
			text = string(data)
			return err
		})
		return text
	}
	const group = "ff0200000000000000000001ff123456" // RFC 4291, section 2.7.1
	if strings.Contains(groups(), group) {
		t.Fatal("the host is in the group without the address")
	}
	vip := bindingOn("eth0", "fd00::12:3456")
	space.Do(func() error { return bindOne(k, vip, time.Minute) })
	space.Do(func() error {
		flags, _, _, found, err := netnstest.Lifetimes("fd00::12:3456/128")
		if !found || flags&(unix.IFA_F_TENTATIVE|unix.IFA_F_DADFAILED) != 0 ||
			flags&unix.IFA_F_NODAD == 0 {
			t.Errorf("address found: %v, with flags %#x", found, flags)
		}
		return err
	})
	// The kernel joins the group a moment after its answer (net/ipv6/addrconf.c,
	// addrconf_dad_work).
	netnstest.Eventually(t, "the host joins the solicited-node group", 10*time.Second, func() bool {
		return strings.Contains(groups(), group)
	})
	check(t, unbind(k, vip))
	if strings.Contains(groups(), group) {
		t.Error("the host stays in the group without the address")
	}
}

func BenchmarkKernelUnbind(b *testing.B) {
	for _, n := range []int{500} {
		b.Run(fmt.Sprintf("bindings=%d", n), func(b *testing.B) {
			k := realKernel(b)
			var vips []model.Binding
			for i := range n {
				vips = append(vips, model.Binding{Interface: "eth0",
					Addr: netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)})})
			}
			for b.Loop() {
				b.StopTimer()
				check(b, k.Refresh(vips, time.Minute))
				b.StartTimer()
				check(b, unbind(k, vips...))
			}
		})
	}
}
