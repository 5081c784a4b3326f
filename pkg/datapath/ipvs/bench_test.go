package ipvs

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

const benchBackends = 10

var benchSizes = []int{1000, 10000}

func benchServices(n int) []model.VirtualService {
	virtualServices := make([]model.VirtualService, n)
	for i := range virtualServices {
		addr := netip.AddrFrom4([4]byte{10, 1, byte(i >> 8), byte(i)})
		virtualServices[i] = model.VirtualService{
			Frontend:   model.Frontend{Addr: addr, Port: 80, Proto: model.TCP},
			Scheduling: model.Scheduling{Scheduler: model.MaglevByPort},
		}
		for j := range benchBackends {
			b := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, byte(2 + j), byte(i >> 8),
				byte(i)}), 8080)
			virtualServices[i].Backends = append(virtualServices[i].Backends, model.Backend{Addr: b, Weight: 1})
		}
	}
	return virtualServices
}

// withOneDrained returns a copy of the virtual services with one drained backend in the middle virtual service.
func withOneDrained(virtualServices []model.VirtualService) []model.VirtualService {
	other := append([]model.VirtualService(nil), virtualServices...)
	middle := &other[len(other)/2]
	middle.Backends = append([]model.Backend(nil), middle.Backends...)
	middle.Backends[0].Weight = 0
	return other
}

func BenchmarkDiff(b *testing.B) {
	for _, n := range benchSizes {
		virtualServices := benchServices(n)
		copies := benchServices(n)
		other := withOneDrained(virtualServices)
		for _, c := range []struct {
			name       string
			want, have []model.VirtualService
			changes    int
		}{
			{"unchanged", virtualServices, copies, 0},
			{"cold", virtualServices, nil, n * (1 + benchBackends)},
			{"one", other, copies, 1},
		} {
			b.Run(fmt.Sprintf("%s/frontends=%d", c.name, n), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					if changes := Diff(c.want, c.have, noAddresses); len(changes) != c.changes {
						b.Fatalf("%d changes, want %d", len(changes), c.changes)
					}
				}
			})
		}
	}
}

// BenchmarkKernel measures a kernel with ip_vs: adding all virtual services, a resync without changes, and a
// single change. The cost of a single change must not depend on the size of the table.
func BenchmarkKernel(b *testing.B) {
	for _, n := range benchSizes {
		virtualServices := benchServices(n)
		other := withOneDrained(virtualServices)
		b.Run(fmt.Sprintf("cold/frontends=%d", n), func(b *testing.B) {
			k := realKernel(b)
			b.ReportAllocs()
			for b.Loop() {
				apply(b, k, virtualServices...)
				b.StopTimer()
				apply(b, k)
				b.StartTimer()
			}
		})
		b.Run(fmt.Sprintf("unchanged/frontends=%d", n), func(b *testing.B) {
			k := realKernel(b)
			apply(b, k, virtualServices...)
			b.ReportAllocs()
			for b.Loop() {
				if applied := apply(b, k, virtualServices...); applied != 0 {
					b.Fatalf("%d writes", applied)
				}
			}
		})
		b.Run(fmt.Sprintf("one/frontends=%d", n), func(b *testing.B) {
			k := realKernel(b)
			apply(b, k, virtualServices...)
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				want := [][]model.VirtualService{other, virtualServices}[i%2][n/2]
				have, found, err := k.VirtualService(want.Frontend)
				if err != nil || !found {
					b.Fatal(found, err)
				}
				if applied, err := k.Apply(Diff([]model.VirtualService{want}, []model.VirtualService{have},
					noAddresses)); applied != 1 || err != nil {
					b.Fatal(applied, err)
				}
			}
		})
	}
}
