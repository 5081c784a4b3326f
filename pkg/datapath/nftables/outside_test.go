package nftables

import (
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

var inside = addrs("169.254.1.2", "fd01::2")

func TestKernelOutsideTableRecordsTheVIPs(t *testing.T) {
	netnstest.Enter(t)
	o, err := NewOutside(inside...)
	if err != nil {
		t.Fatal(err)
	}
	if err := o.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	if tables := nft(t, "list tables"); tables != "" {
		t.Errorf("Check created tables %q", tables)
	}
	sync := func(want ...netip.Addr) bool {
		t.Helper()
		changed, err := o.Sync(t.Context(), model.Closed(want...))
		if err != nil {
			t.Fatal(err)
		}
		owned, err := o.Owned(t.Context())
		if err != nil || !slices.Equal(owned, want) {
			t.Errorf("owned %v, want %v (error %v)", owned, want, err)
		}
		return changed
	}
	a, b, c := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1"),
		netip.MustParseAddr("fd00::ff:2")
	if !sync() || sync() || !sync(a, b) || sync(a, b) || !sync(b, c) || sync(b, c) {
		t.Error("Sync reported a wrong result for a changed or unchanged table")
	}
	for name, want := range map[string]bool{DefaultTable: false, OutsideTable: true} {
		if exists, err := Exists(t.Context(), name); exists != want || err != nil {
			t.Errorf("table %s: exists %v, error %v", name, exists, err)
		}
	}
	asked := nft(t, "list", "set", "inet", OutsideTable, asked6)
	if !strings.Contains(asked, "0xfd000000000000000000000000000001") ||
		!strings.Contains(asked, "0xfd0000000000000000000000000ff0002") &&
			!strings.Contains(asked, "0xfd000000000000000000000000ff0002") {
		t.Errorf("set of solicited addresses: %s", asked)
	}
	nft(t, "flush", "chain", "inet", OutsideTable, "filter-input")
	if !sync(b, c) || sync(b, c) {
		t.Error("Sync did not restore a removed rule")
	}
	for range 2 {
		if err := o.Delete(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if tables := nft(t, "list tables"); tables != "" {
		t.Errorf("tables after Delete: %q", tables)
	}
}

// TestKernelKeepaliveDatagramSetsTheFenceTimeout checks that the port of the datagram sets the timeout.
// The sender gets EPERM.
func TestKernelKeepaliveDatagramSetsTheFenceTimeout(t *testing.T) {
	netnstest.Enter(t)
	o, err := NewOutside(inside...)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := o.Sync(t.Context(), model.Closed(addrs("fd00::1")...)); err != nil {
		t.Fatal(err)
	}
	addLoopbackAddresses(t, addrs("fd5b:27e6:74d3::1"))
	send := func(port string) error {
		conn, err := net.Dial("udp", "[fd5b:27e6:74d3::1]:"+port)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, err = conn.Write([]byte{0})
		return err
	}
	if err := send("11"); err != nil {
		t.Errorf("a datagram to another port: %v", err)
	}
	if set := nft(t, "list", "set", "inet", OutsideTable, "live"); strings.Contains(set, "expires") {
		t.Errorf("the fence is open before the first datagram: %s", set)
	}
	netnstest.Eventually(t, "the fence is open for 3 s", time.Minute, func() bool {
		sent := time.Now()
		for _, seconds := range []string{"1", "3"} {
			if err := send(seconds); err == nil {
				t.Error("no rule rejected the datagram")
			}
		}
		left := fenceTimeLeft(t)
		// The check allows for the time that a slow machine needs to start nft.
		return left > time.Second && left <= 3*time.Second && left+time.Since(sent) >= 2900*time.Millisecond
	})
}

// fenceTimeLeft returns the time until the element of the set "live" expires, or 0 if the set is empty.
func fenceTimeLeft(t *testing.T) time.Duration {
	t.Helper()
	found := regexp.MustCompile(`expires (\w+)`).FindStringSubmatch(nft(t, "list", "set", "inet", OutsideTable, "live"))
	if found == nil {
		return 0
	}
	left, err := time.ParseDuration(found[1])
	if err != nil {
		t.Fatal(err)
	}
	return left
}

func TestTheHostMasqueradesOnlyServiceProxyPortsThatStillHaveAVirtualService(t *testing.T) {
	vip := netip.MustParseAddr("192.0.2.1")
	served, left := model.Frontend{Addr: vip, Port: 80, Proto: model.TCP}, model.Frontend{Addr: vip, Port: 81, Proto: model.TCP}
	vips := model.Serving(model.VirtualService{Frontend: served})
	vips[0].ServiceProxyFrontends = []model.Frontend{served, left}
	handed := slices.DeleteFunc(outsideContentOf(vips).elements, func(e setElement) bool { return e.setName != "handed4" })
	if len(handed) != 1 || handed[0].port != served.Port {
		t.Errorf("set handed4 has %+v, want port %d", handed, served.Port)
	}
}

func TestKernelOutsideTableGuardsTheLinkAndKeepsItsRecord(t *testing.T) {
	netnstest.Enter(t)
	o, err := NewOutside(inside...)
	if err != nil {
		t.Fatal(err)
	}
	for _, vips := range [][]netip.Addr{nil, addrs("10.0.0.1")} { // the VIPs that the previous speaker left in the table
		if len(vips) > 0 {
			if _, err := o.Sync(t.Context(), model.Closed(vips...)); err != nil {
				t.Fatal(err)
			}
		}
		if err := o.Guard(t.Context()); err != nil {
			t.Fatal(err)
		}
		if rules := nft(t, "list", "chain", "inet", OutsideTable, "input-after-ipvs"); !strings.Contains(rules, "drop-link-address") {
			t.Errorf("with the VIPs %v the link has no guard:\n%s", vips, rules)
		}
		if owned, err := o.Owned(t.Context()); err != nil || !slices.Equal(owned, vips) {
			t.Errorf("owned %v, want %v (error %v)", owned, vips, err)
		}
	}
}
