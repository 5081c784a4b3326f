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
	vips.SeparateMarks()
	if got := vips[1].VirtualServices; got[0].Mark == first.Mark || got[1].Mark != got[0].Mark|decap {
		t.Errorf("beside %v the servers are %v", first, got)
	}
	if vips[0] != planned[0] || planned[1].VirtualServices[0].Frontend != second {
		t.Errorf("the planned VIPs changed: %v", planned.VirtualServices())
	}
}
