package speaker

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// reportWait is how long a node outside the network of a new VIP waits for reports of occupants.
	reportWait = 2 * time.Second
	// startWait limits how long a new speaker changes nothing, because it waits for probes or reports.
	startWait = reportWait + time.Second
	// watchEvery is how often one node probes for a VIP that the cluster serves, as holders do.
	watchEvery = 30 * time.Second
	// publishedOccupants limits the occupants in a heartbeat.
	publishedOccupants = 256
)

// occupants keeps the node from taking the address of a living machine as a VIP by BGP. It is to routed
// VIPs what conflicts is to held ones, and knows only VIPs in a network of some node.
//
// Each node of that network probes before it serves a new VIP, and names an occupant in its heartbeat.
// The other nodes wait for such a report. Of several nodes with one finding, the first by name goes on
// probing. A VIP that the cluster already serves stays, and a later occupant is only reported.
type occupants struct {
	config  Config
	notify  func()
	foreign func(mac string) bool // the MAC address belongs to no node
	wakeUp  chan struct{}         // buffered: a probe is due

	// The reconcile goroutine uses these fields.
	links    plan.Links
	began    time.Time                     // of the first call of fill
	findings map[netip.Addr]reason.Finding // for VIPs without a holder that reports the conflict

	mu      sync.Mutex
	watched map[netip.Addr]*watched
}

// watched is the state of a VIP by BGP in a network of a node.
type watched struct {
	vip   *v1alpha1.VIP
	iface string // of this node in the VIP's network, if any
	first string // the first living node in the VIP's network, if any

	served      bool
	yieldsUntil time.Time // an occupant still gets the address: see yieldFor
	occupant    string    // describes the last known occupant

	due          time.Time // of the next probe, or the end of the wait for reports; zero: not planned
	probing      bool
	probed       bool                  // a probe has ended since another node last reported an occupant
	found        model.AddressConflict // by this node
	probesNeeded int                   // probes without an answer until found is forgotten
}

func newOccupants(config Config, foreign func(string) bool, notify func()) *occupants {
	return &occupants{
		config: config, notify: notify, foreign: foreign, wakeUp: make(chan struct{}, 1),
		watched: map[netip.Addr]*watched{}, findings: map[netip.Addr]reason.Finding{},
	}
}

// fill fills the column barred. owners has the addresses of nodes. starting says that a new speaker does not
// know yet which VIPs of its predecessor may stay.
func (o *occupants) fill(
	t *table, nodes *nodes, speakers map[string]election.Info, owners *plan.OwnAddresses, now time.Time,
) (starting bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if nodes.changed {
		o.links = (plan.Links{})
		if !nodes.facts.self.Resting {
			o.links = plan.LinksOf(nodes.machines, o.config.Node)
		}
	}
	if nodes.changed || t.differs(func(was, now *row) bool { return was.vip != now.vip || was.refusal != now.refusal }) {
		o.track(t)
	}
	starting = o.update(speakers, owners, now)
	for _, r := range t.all() {
		w := o.watched[r.addr]
		r.barred = w != nil && !w.served && !starting
	}
	return starting
}

// track finds the VIPs to watch. The caller holds mu.
func (o *occupants) track(t *table) {
	before := o.watched
	o.watched = map[netip.Addr]*watched{}
	for _, r := range t.all() {
		vip, addr := r.vip, r.addr
		if !vip.Spec.ByBGP() || r.refusal.Found() || !addr.IsValid() {
			continue
		}
		iface, first := o.links.Around(addr, vip)
		w := before[addr]
		if first == "" && (w == nil || w.occupant == "" || w.served) {
			continue
		}
		if w == nil {
			w = &watched{served: r.routed || meta.IsStatusConditionTrue(vip.Status.Conditions, v1alpha1.VIPHeld)}
		}
		if w.iface != iface {
			w.due, w.probed, w.found = time.Time{}, false, model.AddressConflict{}
		}
		w.vip, w.iface, w.first, o.watched[addr] = vip, iface, first, w
	}
}

// report is an occupant with the node that found it.
type report struct {
	model.AddressConflict
	node string
}

// reportsOf returns the report of the first other node for each address.
func reportsOf(speakers map[string]election.Info, self string) map[netip.Addr]report {
	reports := map[netip.Addr]report{}
	for node, info := range speakers {
		for _, occupant := range info.AddressConflicts {
			if known, exists := reports[occupant.VIP]; node != self && (!exists || node < known.node) {
				reports[occupant.VIP] = report{occupant, node}
			}
		}
	}
	return reports
}

// update decides which VIPs this node may serve: see fill. The caller holds mu.
func (o *occupants) update(
	speakers map[string]election.Info, owners *plan.OwnAddresses, now time.Time,
) (starting bool) {
	if o.began.IsZero() {
		o.began = now
	}
	reports := reportsOf(speakers, o.config.Node)
	clear(o.findings)
	for addr, w := range o.watched {
		occupant := o.occupantOf(w, reports[addr])
		if owner, owned := owners.Owner(addr); owned && owner.IsNode() {
			occupant = "it is " + owner.Describe(addr) // see Config.TakesNodeAddresses
		}
		o.decide(w, occupant, now)
		if o.schedule(w, reports[addr].node != "", now) {
			wake(o.wakeUp)
		}
		if w.occupant != "" && !w.vip.Spec.OnLAN() {
			o.findings[addr] = w.finding()
		}
		starting = starting || !w.served && w.occupant == "" && now.Sub(o.began) < startWait
	}
	return starting
}

// occupantOf describes the occupant that this node or another one has found, or returns "".
func (o *occupants) occupantOf(w *watched, other report) string {
	if other.node != "" && other.node < o.config.Node || w.found.MAC != "" && !o.foreign(w.found.MAC) {
		w.found = model.AddressConflict{}
	}
	switch {
	case w.found.MAC != "":
		other = report{w.found, o.config.Node}
	case other.node != "":
		w.probed, w.due = false, time.Time{}
	default:
		return ""
	}
	return other.Describe(other.node)
}

// decide lets the node serve a VIP, or stop to serve it.
func (o *occupants) decide(w *watched, occupant string, now time.Time) {
	waited := w.iface == "" && !w.due.IsZero() && !now.Before(w.due)
	switch {
	case occupant != "":
		isNew := w.occupant == ""
		w.served, w.occupant = w.served && !now.Before(w.yieldsUntil), occupant
		if isNew && w.found.MAC != "" && !w.vip.Spec.OnLAN() {
			o.config.Metrics.conflicts.Inc()
			if w.served { // otherwise the refusal makes the event
				o.config.Recorder.Event(w.vip, corev1.EventTypeWarning, v1alpha1.VIPReasonConflict, w.finding().String())
			}
		}
	case w.served:
		w.occupant = ""
	case w.probed || waited:
		w.served, w.occupant, w.yieldsUntil = true, "", now.Add(yieldFor)
	}
}

// schedule plans the next probe or the wait for reports, and reports whether a probe is due at once.
func (o *occupants) schedule(w *watched, reported bool, now time.Time) bool {
	switch {
	case w.first == "": // no node can tell whether the occupant has left
		w.due = time.Time{}
	case w.probing || !w.due.IsZero():
	case w.found.MAC != "":
		w.due = now.Add(probeInterval)
	case reported:
	case !w.served && w.iface == "":
		w.due = now.Add(reportWait)
	case !w.served && !w.probed:
		w.due = now
		return true
	case w.served && w.first == o.config.Node && !w.vip.Spec.OnLAN():
		w.due = now.Add(watchEvery)
	}
	return false
}

func (w *watched) finding() reason.Finding {
	kind := reason.Occupied
	if w.served {
		kind = reason.Shadowed
	}
	return kind.For(w.vip.Spec.Address, w.occupant)
}

// published lists the occupants that this node found, for the heartbeat.
func (o *occupants) published() (all []model.AddressConflict) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range o.watched {
		if w.found.MAC != "" && w.occupant != "" {
			all = append(all, w.found)
		}
	}
	slices.SortFunc(all, func(a, b model.AddressConflict) int { return a.VIP.Compare(b.VIP) })
	return all[:min(len(all), publishedOccupants)]
}

// run probes the due addresses until the context ends.
func (o *occupants) run(ctx context.Context) {
	ticker := time.NewTicker(conflictCheckEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-o.wakeUp:
		case <-ticker.C:
		}
		if o.probe(ctx, time.Now()) {
			o.notify()
		}
	}
}

// probe asks for the due addresses, and reports whether a probe or a wait has ended. If a probe cannot be
// sent, the address counts as free, as for a held VIP.
func (o *occupants) probe(ctx context.Context, now time.Time) (ended bool) {
	o.mu.Lock()
	due := map[model.Binding]*watched{}
	for addr, w := range o.watched {
		switch {
		case w.due.IsZero() || w.due.After(now):
		case w.iface != "":
			w.probing, due[model.Binding{Addr: addr, Interface: w.iface}] = true, w
		case !w.served:
			ended = true
		}
	}
	o.mu.Unlock()
	if len(due) == 0 {
		return ended
	}
	found, err := o.config.Kernel.Announcer.Probe(ctx, slices.Collect(maps.Keys(due)))
	if ctx.Err() != nil {
		return false
	}
	if err != nil {
		klog.FromContext(ctx).Error(err, "Cannot probe addresses, announcing VIPs by BGP without a probe")
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for b, w := range due {
		w.probing, w.due = false, time.Time{}
		if w.iface != b.Interface {
			continue
		}
		// All nodes ask at the same time, so a host that only asks is no occupant.
		if sighting, used := found[b.Addr]; used && !sighting.Probing {
			w.found = model.AddressConflict{VIP: b.Addr, MAC: sighting.MAC, Interface: b.Interface}
			w.probesNeeded = freeProbes
		} else if w.probesNeeded--; w.probesNeeded <= 0 {
			w.found = model.AddressConflict{}
		}
		w.probed = true
	}
	return true
}
