package ipvs

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/seeds"
)

// orderedIPVS is a Kernel or a Fake.
type orderedIPVS interface {
	BackendsAsAdded(model.Frontend) ([]model.Backend, error)
	Apply([]Change) (int, error)
	ApplyAtOnce([]Change) error
}

func backendsAsAdded(t testing.TB, k orderedIPVS, f model.Frontend) []model.Backend {
	t.Helper()
	added, err := k.BackendsAsAdded(f)
	if err != nil {
		t.Fatal(err)
	}
	return added
}

func sortBackends(t testing.TB, k orderedIPVS, f model.Frontend) {
	t.Helper()
	for _, changes := range Reinsertions(f, backendsAsAdded(t, k, f)) {
		if err := k.ApplyAtOnce(changes); err != nil {
			t.Fatal(err)
		}
	}
}

func TestReinsertionsMoveOnlyMisplacedBackends(t *testing.T) {
	for _, c := range []struct{ added, moved []int }{
		{nil, nil},
		{[]int{1, 2, 3, 4}, nil},
		{[]int{1, 2, 4, 3}, []int{4}},
		{[]int{4, 1, 2, 3}, []int{4}},
		{[]int{1, 3, 4, 2}, []int{3, 4}},
		{[]int{4, 3, 2, 1}, []int{2, 3, 4}},
	} {
		var want []Change
		for _, i := range c.moved {
			want = append(want, Change{Op: DeleteBackend, Frontend: flowVIP, Backend: flowBackend(i, 1)},
				Change{Op: AddBackend, Frontend: flowVIP, Backend: flowBackend(i, 1)})
		}
		added := model.Map(c.added, func(i int) model.Backend { return flowBackend(i, 1) })
		if got := slices.Concat(Reinsertions(flowVIP, added)...); !slices.Equal(got, want) {
			t.Errorf("added in the order %v: got %v, want %v", c.added, got, want)
		}
	}
}

func TestReinsertionsLeaveMostBackendsServing(t *testing.T) {
	for count := 2; count < 250; count++ {
		var added []model.Backend
		for i := count; i > 0; i-- {
			added = append(added, flowBackend(i, 1))
		}
		for _, changes := range Reinsertions(flowVIP, added) {
			if missing := len(changes) / 2; missing > max(count/3, 1) || missing > maxReinserted {
				t.Fatalf("%d of %d backends are missing at once", missing, count)
			}
		}
	}
}

// sortsShuffledBackends adds backends of both families in a random order, and sorts them.
func sortsShuffledBackends(t *testing.T, k orderedIPVS, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	f := tcp("[fd00::1]:80").Outside()
	changes := []Change{{Op: AddService, Frontend: f, Scheduling: model.Scheduling{Scheduler: model.MaglevByPort}}}
	var added []model.Backend
	for _, i := range random.Perm(random.IntN(120)) {
		b := backend(fmt.Sprintf([]string{"10.1.0.%d:80", "[fd01::%d]:80"}[i%2], i+1), uint16(random.IntN(3)))
		b.Forwarding, b.MaxConnections = model.Tunnel, random.Uint32N(3)
		added = append(added, b)
		changes = append(changes, Change{Op: AddBackend, Frontend: f, Backend: b})
	}
	if _, err := k.Apply(changes); err != nil {
		t.Fatal(err)
	}
	if got := backendsAsAdded(t, k, f); !slices.Equal(got, added) {
		t.Fatalf("got the backends %v, want %v", got, added)
	}

	sortBackends(t, k, f)
	if got, want := backendsAsAdded(t, k, f), sortedBackends(added); !slices.Equal(got, want) {
		t.Errorf("after sorting, got the backends %v, want %v", got, want)
	}
}

func TestFakeKeepsTheOrderOfBackends(t *testing.T) {
	seeds.Run(t, 20, func(t *testing.T, seed uint64) { sortsShuffledBackends(t, NewFake(), seed) })
}

func TestKernelKeepsTheOrderOfBackends(t *testing.T) {
	seeds.Run(t, 3, func(t *testing.T, seed uint64) { sortsShuffledBackends(t, realKernel(t), seed) })
}

func TestKernelApplyAtOnceContinuesAfterAFailure(t *testing.T) {
	k := realKernel(t)
	apply(t, k, flowService(model.MaglevByPort, 1))
	add := Change{Op: AddBackend, Frontend: flowVIP, Backend: flowBackend(2, 1)}
	if err := k.ApplyAtOnce([]Change{{Op: EditBackend, Frontend: flowVIP, Backend: flowBackend(3, 1)}, add}); !errors.Is(err, unix.ENOENT) {
		t.Errorf("editing a missing backend returned %v, want ENOENT", err)
	}
	if err := k.ApplyAtOnce([]Change{add}); !errors.Is(err, unix.EEXIST) {
		t.Errorf("adding the backend again returned %v, want EEXIST", err)
	}
}
