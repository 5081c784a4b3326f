package ipvs

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/seeds"
)

var rr = model.Scheduler{Name: "rr"}

func tcp(addrPort string) model.Frontend {
	a := netip.MustParseAddrPort(addrPort)
	return model.Frontend{Addr: a.Addr(), Port: a.Port(), Proto: model.TCP}
}

func backend(addrPort string, weight uint16) model.Backend {
	return model.Backend{Addr: netip.MustParseAddrPort(addrPort), Weight: weight}
}

func virtualService(f model.Frontend, s model.Scheduler, backends ...model.Backend) model.VirtualService {
	return model.VirtualService{Frontend: f, Scheduling: model.Scheduling{Scheduler: s}, Backends: backends}
}

func allAddresses(netip.Addr) bool { return true }
func noAddresses(netip.Addr) bool  { return false }

func lines(changes []Change) []string {
	var s []string
	for _, c := range changes {
		s = append(s, c.String())
	}
	return s
}

func TestDiff(t *testing.T) {
	vip, other := tcp("10.0.0.100:80"), tcp("10.0.0.101:80")
	a, b, c := backend("10.0.0.21:8080", 1), backend("10.0.0.22:8080", 1),
		backend("10.0.0.23:8080", 1)
	drained := backend("10.0.0.22:8080", 0)
	tests := map[string]struct {
		want, have []model.VirtualService
		owned      func(netip.Addr) bool
		changes    []string
	}{
		"no servers need no change": {},
		"equal servers need no change": {
			want: []model.VirtualService{virtualService(vip, rr, a, b)},
			have: []model.VirtualService{virtualService(vip, rr, a, b)},
		},
		"the order of the arguments does not matter": {
			want: []model.VirtualService{virtualService(other, rr), virtualService(vip, rr, b, a)},
			have: []model.VirtualService{virtualService(vip, rr, a, b), virtualService(other, rr)},
		},
		"a new server is added before its backends, which are sorted": {
			want: []model.VirtualService{virtualService(vip, rr, b, a)},
			changes: []string{
				"add service 10.0.0.100:80/TCP scheduler rr flags 0x0",
				"add backend 10.0.0.21:8080 weight 1 of 10.0.0.100:80/TCP",
				"add backend 10.0.0.22:8080 weight 1 of 10.0.0.100:80/TCP",
			},
		},
		"another scheduler is set in place": {
			want:    []model.VirtualService{virtualService(vip, model.MaglevByPort, a)},
			have:    []model.VirtualService{virtualService(vip, rr, a)},
			changes: []string{"edit service 10.0.0.100:80/TCP scheduler mh flags 0x18"},
		},
		"another flag is set in place": {
			want:    []model.VirtualService{virtualService(vip, model.MaglevByPort, a)},
			have:    []model.VirtualService{virtualService(vip, model.Scheduler{Name: "mh", Flags: 8}, a)},
			changes: []string{"edit service 10.0.0.100:80/TCP scheduler mh flags 0x18"},
		},
		"a backend is replaced by adding before draining before deleting": {
			want: []model.VirtualService{virtualService(vip, rr, drained, c)},
			have: []model.VirtualService{virtualService(vip, rr, a, b)},
			changes: []string{
				"add backend 10.0.0.23:8080 weight 1 of 10.0.0.100:80/TCP",
				"edit backend 10.0.0.22:8080 weight 0 of 10.0.0.100:80/TCP",
				"delete backend 10.0.0.21:8080 of 10.0.0.100:80/TCP",
			},
		},
		"a draining backend gets a weight first with scheduler mh": {
			want: []model.VirtualService{virtualService(vip, model.MaglevByPort, a, drained)},
			have: []model.VirtualService{virtualService(vip, model.MaglevByPort, a)},
			changes: []string{
				"add backend 10.0.0.22:8080 weight 1 of 10.0.0.100:80/TCP",
				"edit backend 10.0.0.22:8080 weight 0 of 10.0.0.100:80/TCP",
			},
		},
		"a draining backend is added with weight 0 with another scheduler": {
			want: []model.VirtualService{virtualService(vip, rr, drained)}, have: []model.VirtualService{virtualService(vip, rr)},
			changes: []string{"add backend 10.0.0.22:8080 weight 0 of 10.0.0.100:80/TCP"},
		},
		"an owned server that is not wanted is deleted last": {
			want: []model.VirtualService{virtualService(other, rr)}, have: []model.VirtualService{virtualService(vip, rr, a)},
			owned: allAddresses,
			changes: []string{"add service 10.0.0.101:80/TCP scheduler rr flags 0x0",
				"delete service 10.0.0.100:80/TCP"},
		},
		"a server of another program stays": {
			have: []model.VirtualService{virtualService(vip, rr, a)},
		},
		"a wanted server of another program is changed": {
			want: []model.VirtualService{virtualService(vip, rr, a)}, have: []model.VirtualService{virtualService(vip, rr, b)},
			changes: []string{"add backend 10.0.0.21:8080 weight 1 of 10.0.0.100:80/TCP",
				"delete backend 10.0.0.22:8080 of 10.0.0.100:80/TCP"},
		},
		"the same port of another protocol is another server": {
			want: []model.VirtualService{virtualService(model.Frontend{Addr: vip.Addr, Port: 80,
				Proto: model.UDP}, rr)},
			have:    []model.VirtualService{virtualService(vip, rr)},
			changes: []string{"add service 10.0.0.100:80/UDP scheduler rr flags 0x0"},
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			owned := test.owned
			if owned == nil {
				owned = noAddresses
			}
			if diff := cmp.Diff(test.changes,
				lines(Diff(test.want, test.have, owned))); diff != "" {
				t.Errorf("changes (-want +got):\n%s", diff)
			}
		})
	}
}

// TestDiffConverges applies the changes between random states. The result must equal the wanted
// state, and a second Diff must find no change.
func TestDiffConverges(t *testing.T) {
	seeds.Run(t, 1, applyRandomDiffs)
}

func applyRandomDiffs(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 2))
	fake := NewFake()
	for round := range 300 {
		want := randomServices(random)
		have, err := fake.VirtualServices()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := fake.Apply(Diff(want, have, allAddresses)); err != nil {
			t.Fatal(err)
		}
		have, _ = fake.VirtualServices()
		if diff := cmp.Diff(want, have, cmpopts.EquateComparable(netip.Addr{}, netip.AddrPort{}),
			cmpopts.EquateEmpty()); diff != "" {
			t.Fatalf("round %d (-want +got):\n%s", round, diff)
		}
		if changes := Diff(want, have, allAddresses); len(changes) != 0 {
			t.Fatalf("round %d: the second Diff returned %v", round, changes)
		}
	}
}

func randomServices(random *rand.Rand) []model.VirtualService {
	var virtualServices []model.VirtualService
	for i := range 5 {
		if random.IntN(3) == 0 {
			continue
		}
		s := virtualService(tcp(fmt.Sprintf("10.0.0.%d:80", 100+i)),
			[]model.Scheduler{rr, model.MaglevByPort}[random.IntN(2)])
		for j := range 4 {
			if random.IntN(2) == 0 {
				s.Backends = append(s.Backends, backend(fmt.Sprintf("10.0.1.%d:80", j),
					uint16(random.IntN(3))))
			}
		}
		virtualServices = append(virtualServices, s)
	}
	return virtualServices
}

// The kernel ignores changes of a virtual service with more backends than its scheduler's table has slots.
func TestDiffNeverOverflowsTheTableOfAScheduler(t *testing.T) {
	pods := func(network int) (out []model.Backend) {
		for i := range 3000 {
			out = append(out, backend(fmt.Sprintf("10.%d.%d.%d:80", network, i/250, i%250), 1))
		}
		return out
	}
	have := virtualService(tcp("10.0.0.100:80"), model.MaglevByPort, pods(1)...)
	want := virtualService(tcp("10.0.0.100:80"), model.MaglevByPort, pods(2)...)
	count := len(have.Backends)
	for _, change := range Diff([]model.VirtualService{want}, []model.VirtualService{have}, noAddresses) {
		switch change.Op {
		case AddBackend:
			count++
		case DeleteBackend:
			count--
		default:
		}
		if count > want.Scheduler.Slots() {
			t.Fatalf("%d backends for %d slots", count, want.Scheduler.Slots())
		}
	}
}

// After must predict what the kernel has when the changes of a virtual service stop halfway.
func TestAfterPredictsTheVirtualService(t *testing.T) {
	seeds.Run(t, 1, predictRandomChanges)
}

func predictRandomChanges(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 4))
	fake := NewFake()
	for range 500 {
		want, frontend := randomServices(random), tcp("10.0.0.100:80")
		want = slices.DeleteFunc(want, func(s model.VirtualService) bool { return s.Frontend != frontend })
		have, _ := fake.VirtualServices()
		changes := Diff(want, have, allAddresses)
		changes = changes[:random.IntN(len(changes)+1)]
		if _, err := fake.Apply(changes); err != nil {
			t.Fatal(err)
		}
		now, _ := fake.VirtualServices()
		if predicted := After(have, changes); !slices.EqualFunc(predicted, now, model.VirtualService.Equal) {
			t.Fatalf("after %v: predicted %v, got %v", changes, predicted, now)
		}
	}
}

func TestDiffDoesNotChangeItsArguments(t *testing.T) {
	want := []model.VirtualService{virtualService(tcp("10.0.0.2:80"), rr, backend("10.0.1.2:80", 1),
		backend("10.0.1.1:80", 1)), virtualService(tcp("10.0.0.1:80"), rr)}
	before := []model.VirtualService{virtualService(want[0].Frontend, rr, slices.Clone(want[0].Backends)...),
		want[1]}
	Diff(want, nil, allAddresses)
	if !want[0].Equal(before[0]) || !want[1].Equal(before[1]) {
		t.Errorf("Diff sorted its caller's slices: %v", want)
	}
}
