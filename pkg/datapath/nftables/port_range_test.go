package nftables

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

// withoutPortRangeChanges undoes the effects of withIntervals and withProtocolFromHeader in the output of nft.
func withoutPortRangeChanges(listing string) string {
	for name := range frontendSets {
		listing = regexp.MustCompile(`((?:set|map) `+name+` \{\n.*)\n\t\tflags interval`).ReplaceAllString(listing, "$1")
	}
	return strings.NewReplacer(". ip protocol .", ". meta l4proto .", ". ip6 nexthdr .", ". meta l4proto .").Replace(listing)
}

// The kernel rejects overlapping intervals, even within one transaction, so resizing a range must not create any.
func TestKernelPortRangesGrowShrinkAndGo(t *testing.T) {
	table, _ := realTable(t)
	withRange := func(firstPort, last uint16) (s model.NodeState) {
		first := model.Frontend{Addr: web4.Addr, Port: firstPort, Proto: model.TCP}
		vip := &model.VIP{Addr: first.Addr, VirtualServices: virtualServices(model.Masquerade, first)}
		if last > firstPort {
			s.UsesPortRanges = true
			vip.VirtualServices = virtualServices(model.Masquerade, first, first.Range())
			vip.PortRanges = []model.PortRange{{Frontend: first, Last: last, Leader: first}}
		}
		s.VIPs = model.VIPs{vip}
		return s
	}
	var last model.NodeState
	mustSync(t, table, last)
	for _, ports := range [][2]uint16{{100, 100}, {100, 200}, {100, 300}, {50, 150}, {1, 65535}, {80, 80}} {
		want := withRange(ports[0], ports[1])
		if err := table.Apply(t.Context(), last, want); err != nil {
			t.Fatalf("ports %v: %v", ports, err)
		}
		last = want
		if mustSync(t, table, want) {
			t.Errorf("with ports %v Sync corrects what Apply has written", ports)
		}
		for _, port := range ports {
			nft(t, fmt.Sprintf("get element inet fairlead services4 { %s . 6 . %d }", web4.Addr, port))
		}
	}
}
