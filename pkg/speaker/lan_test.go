package speaker

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const (
	strangeMAC = "02:00:00:00:00:99"
	peerMAC    = "02:00:00:00:00:02"
)

var both = []model.Binding{{Addr: vip4, Interface: "eth0"}, {Addr: vip6, Interface: "eth0"}}

// lan is node n1 with its peer n2 on a network with foreign hosts. synctest controls the clock.
type lan struct {
	*testing.T
	*conflicts
	kernel   *fakes
	events   *fakeRecorder
	metrics  *prometheus.Registry
	vips     []*v1alpha1.VIP
	notified atomic.Int32
}

func newLAN(t *testing.T) *lan {
	l := &lan{
		T:       t,
		kernel:  newFakes(nftables.NewFake()),
		events:  &fakeRecorder{},
		metrics: prometheus.NewRegistry(),
	}
	l.conflicts = newConflicts(Config{
		Node: "n1", Recorder: l.events, Metrics: NewMetrics(l.metrics),
		Kernel: datapath.Kernel{Addresses: l.kernel.addresses, Announcer: l.kernel.announcer},
	}, func() { l.notified.Add(1) })
	l.updateNodes(election.Status{Speakers: map[string]election.Info{
		"n2": {Interfaces: []model.Interface{{Name: "eth0", MAC: peerMAC}}},
	}})
	for _, b := range both {
		l.vips = append(l.vips, &v1alpha1.VIP{
			ObjectMeta: metav1.ObjectMeta{Name: b.Addr.String()},
			Spec:       v1alpha1.VIPSpec{Address: b.Addr.String()},
		})
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		l.run(ctx)
	}()
	t.Cleanup(func() { cancel(); <-done })
	return l
}

// admits fails the test unless exactly the wanted addresses may be bound after all due probes.
func (l *lan) admits(want ...netip.Addr) {
	l.Helper()
	var admitted []model.Binding
	for range 2 { // the first call starts the probes
		var err error
		admitted, err = l.admit(l.vips, both)
		if err != nil {
			l.Fatal(err)
		}
		synctest.Wait()
	}
	if got := addressesOf(admitted); !slices.Equal(got, want) {
		l.Fatalf("admitted %v, want %v", got, want)
	}
}

func addressesOf(bindings []model.Binding) (addrs []netip.Addr) {
	for _, b := range bindings {
		addrs = append(addrs, b.Addr)
	}
	return addrs
}

// recordedEvents returns the events.
func (l *lan) recordedEvents() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.events.events)
}

// message names the rivals for an address. refused says that the speaker does not bind it.
func (l *lan) message(addr netip.Addr) (text string, refused bool) {
	found := l.findings()[addr]
	return found.String(), found.Reason == reason.Taken
}

func sighting(addr netip.Addr, mac string) model.AddressClaim {
	return model.AddressClaim{Addr: addr, Interface: "eth0", MAC: mac, At: time.Now()}
}

func later(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}
