package isolated

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

var vip = model.Binding{Addr: netip.MustParseAddr("10.0.0.100"), Interface: "eth0"}

func bindOne(k *Kernel, b model.Binding, lifetime time.Duration) error {
	return k.Bind([]model.Binding{b}, lifetime)[b.Addr]
}

func mustSucceed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newLinkedKernel returns a new host with eth0 and a linked namespace.
func newLinkedKernel(t *testing.T) (*Kernel, string) {
	t.Helper()
	netnstest.Enter(t)
	mustSucceed(t, netnstest.Dummy("eth0", "10.0.0.1/24", "fd00::1/64"))
	path := filepath.Join(t.TempDir(), "run", "netns")
	return reopenKernel(t, path), path
}

func reopenKernel(t *testing.T, path string) *Kernel {
	t.Helper()
	space, err := Open(path)
	mustSucceed(t, err)
	t.Cleanup(space.Close)
	k, err := New(space, func(string) error { return nil })
	mustSucceed(t, err)
	t.Cleanup(k.Close)
	return k
}

func boundVIPs(t *testing.T, k *Kernel) []model.Binding {
	t.Helper()
	have, err := k.Bound()
	mustSucceed(t, err)
	return have
}

func inode(t *testing.T, path string) uint64 {
	t.Helper()
	var stat unix.Stat_t
	mustSucceed(t, unix.Stat(path, &stat))
	return stat.Ino
}

func TestKernelNamespaceOutlivesItsCreator(t *testing.T) {
	k, path := newLinkedKernel(t)
	defer func() { _, err := Remove(path, nil); mustSucceed(t, err) }()
	mustSucceed(t, bindOne(k, vip, time.Minute))
	made := inode(t, path)
	if again := reopenKernel(t, path); inode(t, path) != made ||
		!slices.Equal(boundVIPs(t, again), []model.Binding{vip}) {
		t.Errorf("a second process finds namespace %d with %v, want %d with %v",
			inode(t, path), boundVIPs(t, again), made, vip)
	}
	var own string
	mustSucceed(t, k.namespace.Do(func() (err error) {
		own, err = os.Readlink("/proc/thread-self/ns/net")
		return err
	}))
	if process, err := os.Readlink("/proc/self/ns/net"); err != nil || own == process {
		t.Errorf("the namespace %s is the process's own, %s (error %v)", own, process, err)
	}
}

func TestKernelRemovedLinkIsRebuilt(t *testing.T) {
	k, path := newLinkedKernel(t)
	defer func() { _, err := Remove(path, nil); mustSucceed(t, err) }()
	for name, harm := range map[string]func() error{
		"the host's end removed": func() error {
			link, err := netlink.LinkByName(HostLink)
			if err != nil {
				return err
			}
			return netlink.LinkDel(link)
		},
		"the host's end down": func() error { return netnstest.Link(HostLink, false) },
	} {
		mustSucceed(t, bindOne(k, vip, time.Minute))
		if have := boundVIPs(t, k); !slices.Equal(have, []model.Binding{vip}) {
			t.Fatalf("before: bound %v", have)
		}
		mustSucceed(t, harm())
		if have := boundVIPs(t, k); !slices.Equal(have, []model.Binding{{Addr: vip.Addr}}) {
			t.Errorf("%s: bound %v, want an incomplete binding", name, have)
		}
		mustSucceed(t, k.Refresh([]model.Binding{vip}, time.Minute))
		if have := boundVIPs(t, k); !slices.Equal(have, []model.Binding{vip}) {
			t.Errorf("%s: bound after the refresh: %v", name, have)
		}
	}
}

// Bind must delete the neighbour entry of the previous holder. Otherwise packets would go to that node once the VIP
// leaves this one.
func TestKernelBindDeletesTheOldNeighbourEntry(t *testing.T) {
	k, path := newLinkedKernel(t)
	defer func() { _, err := Remove(path, nil); mustSucceed(t, err) }()
	lan, err := netlink.LinkByName("eth0")
	mustSucceed(t, err)
	mustSucceed(t, k.renewFenceAddress(time.Minute))
	for _, addr := range []string{"10.0.0.101", "fd00::101"} {
		b := model.Binding{Addr: netip.MustParseAddr(addr), Interface: "eth0"}
		mustSucceed(t, netlink.NeighAdd(&netlink.Neigh{
			LinkIndex: lan.Attrs().Index, IP: b.Addr.AsSlice(),
			HardwareAddr: net.HardwareAddr{2, 0, 0, 0, 0, 9}, State: netlink.NUD_STALE,
		}))
		mustSucceed(t, k.bind(b))
		left, err := netlink.NeighList(lan.Attrs().Index, netlink.FAMILY_ALL)
		mustSucceed(t, err)
		if slices.ContainsFunc(left,
			func(n netlink.Neigh) bool { return n.IP.Equal(b.Addr.AsSlice()) }) {
			t.Errorf("%s is bound, but an old neighbour entry is left: %v", addr, left)
		}
	}
}

func TestKernelRefreshUnbindsOtherVIPs(t *testing.T) {
	k, path := newLinkedKernel(t)
	defer func() { _, err := Remove(path, nil); mustSucceed(t, err) }()
	other := model.Binding{Addr: netip.MustParseAddr("10.0.0.101"), Interface: "eth0"}
	mustSucceed(t, bindOne(k, vip, time.Minute))
	mustSucceed(t, bindOne(k, other, time.Minute))
	next := reopenKernel(t, path)
	mustSucceed(t, next.Refresh([]model.Binding{vip}, time.Minute))
	if have := boundVIPs(t, next); !slices.Equal(have, []model.Binding{vip}) {
		t.Errorf("bound %v, want only the refreshed VIP", have)
	}
}

// Once its lifetime has expired, the host does not answer for an IPv6 VIP, even though its routes exist. A new speaker
// process must also report that VIP as not bound.
func TestKernelIPv6VIPIsNotBoundWithoutItsFence(t *testing.T) {
	k, path := newLinkedKernel(t)
	defer func() { _, err := Remove(path, nil); mustSucceed(t, err) }()
	vip6 := model.Binding{Addr: netip.MustParseAddr("fd00::100"), Interface: "eth0"}
	mustSucceed(t, k.bind(vip6))
	for _, test := range []struct {
		raise bool
		want  model.Binding
	}{{false, model.Binding{Addr: vip6.Addr}}, {true, vip6}} {
		if test.raise {
			mustSucceed(t, k.renewFenceAddress(time.Minute))
		}
		for _, process := range []*Kernel{k, reopenKernel(t, path)} {
			if have := boundVIPs(t, process); !slices.Equal(have, []model.Binding{test.want}) {
				t.Errorf("with a fence %v: bound %v, want %v", test.raise, have, test.want)
			}
		}
	}
}

func TestKernelRemoveKeepsForeignEntries(t *testing.T) {
	k, path := newLinkedKernel(t)
	eth0, err := netlink.LinkByName("eth0")
	mustSucceed(t, err)
	foreign := &netlink.Neigh{
		LinkIndex: eth0.Attrs().Index, IP: netip.MustParseAddr("10.0.0.200").AsSlice(),
		Flags: netlink.NTF_PROXY,
	}
	mustSucceed(t, netlink.NeighAdd(foreign))
	mustSucceed(t, netlink.RuleAdd(func() *netlink.Rule {
		r := netlink.NewRule()
		r.Mark, r.Table = 1, 100
		return r
	}()))
	mustSucceed(t, bindOne(k, vip, time.Minute))
	if present, err := Present(path); !present || err != nil {
		t.Errorf("present %v, error %v", present, err)
	}
	removed, err := Remove(path, []netip.Addr{vip.Addr})
	mustSucceed(t, err)
	want := []string{
		"proxy neighbour entry of 10.0.0.100", "link fl-h with its routes", "address fd5b:27e6:74d3::1",
		"network namespace " + path,
	}
	if !slices.Equal(removed, want) {
		t.Errorf("removed %q, want %q", removed, want)
	}
	if present, err := Present(path); present || err != nil {
		t.Errorf("present %v, error %v", present, err)
	}
	if _, err := os.Stat(path); !os.IsNotExist(err) {
		t.Errorf("the namespace's file: %v", err)
	}
	proxies, err := netlink.NeighProxyList(0, netlink.FAMILY_V4)
	mustSucceed(t, err)
	rules, err := netlink.RuleList(netlink.FAMILY_V4)
	mustSucceed(t, err)
	// The kernel itself creates three of the routing rules.
	if len(proxies) != 1 || !proxies[0].IP.Equal(foreign.IP) || len(rules) != 4 {
		t.Errorf("left: proxies %v, rules %v", proxies, rules)
	}
	if removed, err := Remove(path, []netip.Addr{vip.Addr}); len(removed) != 0 || err != nil {
		t.Errorf("a second Remove: removed %q, error %v", removed, err)
	}
}
