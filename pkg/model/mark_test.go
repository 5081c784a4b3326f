package model

import (
	"net/netip"
	"testing"
)

func TestEqualMarksAreSeparatedInACopy(t *testing.T) {
	first := Frontend{Addr: netip.MustParseAddr("10.0.0.1"), Port: 80, Proto: TCP}.Outside()
	second := first
	second.Addr = first.Addr.Next()
	inner := second
	inner.Mark |= decap
	planned := Serving(VirtualService{Frontend: first}, VirtualService{Frontend: second}, VirtualService{Frontend: inner})
	vips := VIPs{planned[0], planned[1]}
	vips.SeparateMarks(nil)
	if got := vips[1].VirtualServices; got[0].Mark == first.Mark || got[1].Mark != got[0].Mark|decap {
		t.Errorf("beside %v the servers are %v", first, got)
	}
	if vips[0] != planned[0] || planned[1].VirtualServices[0].Frontend != second {
		t.Errorf("the planned VIPs changed: %v", planned.VirtualServices())
	}
}

func TestAFrontendKeepsItsMark(t *testing.T) {
	rangeOf := func(vip string, port uint16, pod string) VirtualService {
		frontend := Frontend{Addr: netip.MustParseAddr(vip), Port: port, Proto: TCP}
		return VirtualService{Frontend: frontend.Range(), Backends: []Backend{{Addr: netip.MustParseAddrPort(pod)}}}
	}
	older, newer := rangeOf("10.87.100.40", 7366, "10.244.1.1:0"), rangeOf("10.87.100.1", 1795, "10.244.1.2:0")
	want := map[netip.Addr]Mark{older.Addr: older.Mark, newer.Addr: older.Mark + 2}
	plan := func(what string, before VIPs, services ...VirtualService) VIPs {
		vips := Serving(services...)
		vips.SeparateMarks(before)
		for _, s := range vips.VirtualServices() {
			if s.Mark != want[s.Addr] {
				t.Errorf("%s: %s has mark %#x, want %#x", what, s.Addr, s.Mark, want[s.Addr])
			}
		}
		return vips
	}
	both := plan("a range with the same hash comes", Serving(older), older, newer)
	plan("it goes", both, older)
	plan("the older one goes", plan("the older one goes", both, newer), newer)
	kernel := both.VirtualServices()
	for i := range kernel {
		kernel[i].Frontend = Frontend{Addr: netip.IPv4Unspecified(), Mark: kernel[i].Mark}
	}
	plan("the speaker restarts", Serving(kernel...), older, newer)
}

func TestEachMarkHasOneKind(t *testing.T) {
	port := Frontend{Addr: netip.MustParseAddr("10.0.0.1"), Port: 80, Proto: TCP}
	kinds := []func(Mark) bool{Mark.IsOutside, Mark.IsDecap, Mark.IsRange, Mark.IsForSYNs}
	for i, f := range []Frontend{port.Outside(), port.Decap(), port.Range(), port.ForSYNs()} {
		for j, isKind := range kinds {
			if isKind(f.Mark) != (i == j) || isKind(f.Mark.next()) != (i == j) {
				t.Errorf("mark %#x or its successor is of kind %d: %t, want kind %d", f.Mark, j, isKind(f.Mark), i)
			}
		}
		if first := f.Mark >> 24; !f.Mark.IsOurs() || first != 0xfa && first != 0xfb {
			t.Errorf("a released speaker would not remove the service with mark %#x", f.Mark)
		}
	}
}
