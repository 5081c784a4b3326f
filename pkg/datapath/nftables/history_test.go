package nftables

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/seeds"
)

// TestRandomHistoriesEndInTheSameTable applies random states with Apply and Sync. Both must produce
// the same table as on a host without a table.
func TestRandomHistoriesEndInTheSameTable(t *testing.T) {
	seeds.Run(t, 1, playRandomHistory)
}

func playRandomHistory(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 6))
	table, _, fake := newFake()
	var last model.NodeState
	mustSync(t, table, last)
	for round := range 100 {
		want := randomState(random, last)
		if random.IntN(2) == 0 {
			mustSync(t, table, want)
		} else if err := table.Apply(t.Context(), last, want); err != nil {
			t.Fatal(err)
		}
		last = want
		fresh, _, other := newFake()
		mustSync(t, fresh, want)
		if diff := cmp.Diff(other.lines(), fake.lines()); diff != "" {
			t.Fatalf("round %d, table (-want +got):\n%s", round, diff)
		}
	}
}

// randomState keeps, replaces or removes each VIP of a state.
func randomState(random *rand.Rand, last model.NodeState) (s model.NodeState) {
	for _, addr := range addrs("10.0.0.1", "10.0.0.2", "fd00::1", "fd00::2") {
		choices := []*model.VIP{nil, last.VIPs.Find(addr), randomVIP(random, addr)}
		s.VIPs = appendIfNonZero(s.VIPs, choices[random.IntN(3)])
	}
	for i := range byte(3) {
		pod := netip.AddrFrom4([4]byte{10, 244, i, 0})
		if node := byte(random.IntN(3)); node > 0 {
			s.MasqueradedNetworks = append(s.MasqueradedNetworks, netip.PrefixFrom(pod, 24))
			s.PodTunnels = append(s.PodTunnels, model.PodTunnel{Pod: pod, Endpoint: netip.AddrFrom4([4]byte{10, 9, 0, node})})
		}
		if random.IntN(4) == 0 {
			s.Pods = append(s.Pods, pod.Next())
		}
	}
	return s
}

// randomVIP returns a VIP that often shares a list of source ranges with other VIPs.
func randomVIP(random *rand.Rand, addr netip.Addr) *model.VIP {
	vip := &model.VIP{Addr: addr}
	for _, port := range []uint16{80, 443} {
		f := model.Frontend{Addr: addr, Port: port, Proto: []model.Protocol{model.TCP, model.UDP}[random.IntN(2)]}
		vip.VirtualServices = append(vip.VirtualServices, virtualServices(model.Forwarding(random.IntN(3)), f)...)
		vip.SNATs = append(vip.SNATs, model.SNAT{
			VIP: addr, Proto: f.Proto, Backend: netip.AddrPortFrom(addr.Next(), 8080), Source: model.SNATSource(random.IntN(3)),
		})
		var networks []string
		for range random.IntN(5) {
			bits := []int{8, 16, 23, 24, 32}[random.IntN(5)]
			p, _ := netip.AddrFrom4([4]byte{10, byte(random.IntN(2)), byte(random.IntN(3)), byte(random.IntN(2))}).Prefix(bits)
			if addr.Is6() {
				p, _ = netip.MustParseAddr(fmt.Sprintf("2001:db8:%x::%x", random.IntN(2), random.IntN(3))).Prefix(bits * 4)
			}
			networks = append(networks, p.String())
		}
		if len(networks) > 0 {
			vip.SourceRanges = append(vip.SourceRanges, rangesFrom(f, networks...)...)
		}
	}
	return vip
}

func TestOnlyElementsOfTheChangedVIPAreCompared(t *testing.T) {
	all := benchLists(10)
	have, want, err := changedContents(all, model.NodeState{VIPs: all.VIPs[1:9]})
	if err != nil || len(have.elements) != 10 || len(want.elements) != 0 { // vips4, inner4, services4, restricted4, sources4
		t.Errorf("%v and %v are compared, want five elements of each removed VIP: %v", have.elements, want.elements, err)
	}
}
