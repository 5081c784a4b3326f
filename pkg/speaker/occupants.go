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
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/reason"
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
	vips     []*v1alpha1.VIP // arguments of the last call of track
	machines []plan.Machine
	links    plan.Links
	began    time.Time       // of the first call of update
	barred   map[string]bool // VIPs that get no route, by name
	refused  []refusal       // the barred VIPs with an occupant, unless a holder reports it
	messages map[netip.Addr]string
	from, to []*v1alpha1.VIP // argument and result of the last call of without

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
	probed       bool           // a probe has ended since another node last reported an occupant
	found        model.Occupant // by this node
	probesNeeded int            // probes without an answer until found is forgotten
}

func newOccupants(config Config, foreign func(string) bool, notify func()) *occupants {
	return &occupants{
		config: config, notify: notify, foreign: foreign, wakeUp: make(chan struct{}, 1),
		watched: map[netip.Addr]*watched{},
	}
}

// track finds the VIPs to watch. routed are the VIPs that the kernel serves. The caller holds mu.
func (o *occupants) track(vips []*v1alpha1.VIP, machines []plan.Machine, routed []netip.Addr) {
	if !model.Same(o.machines, machines) {
		o.links = plan.LinksOf(machines, o.config.Node)
	} else if model.Same(o.vips, vips) {
		return
	}
	o.vips, o.machines = vips, machines
	before := o.watched
	o.watched = map[netip.Addr]*watched{}
	for _, vip := range vips {
		if !vip.Spec.ByBGP() {
			continue
		}
		addr, err := netip.ParseAddr(vip.Spec.Address)
		iface, first := o.links.Around(addr, vip)
		w := before[addr]
		if err != nil || first == "" && (w == nil || w.occupant == "" || w.served) {
			continue
		}
		if w == nil {
			w = &watched{served: model.Has(routed, addr) || o.isAnnounced(vip.Name)}
		}
		if w.iface != iface {
			w.due, w.probed, w.found = time.Time{}, false, model.Occupant{}
		}
		w.vip, w.iface, w.first, o.watched[addr] = vip, iface, first, w
	}
}

// isAnnounced reports whether the cluster serves a VIP, according to its status.
func (o *occupants) isAnnounced(name string) bool {
	vip := o.config.Cluster.VIP(name)
	return vip != nil && meta.IsStatusConditionTrue(vip.Status.Conditions, v1alpha1.VIPHeld)
}

// report is an occupant with the node that found it.
type report struct {
	model.Occupant
	node string
}

// reportsOf returns the report of the first other node for each address.
func reportsOf(speakers map[string]election.Info, self string) map[netip.Addr]report {
	reports := map[netip.Addr]report{}
	for node, info := range speakers {
		for _, occupant := range info.Occupants {
			if known, exists := reports[occupant.VIP]; node != self && (!exists || node < known.node) {
				reports[occupant.VIP] = report{occupant, node}
			}
		}
	}
	return reports
}

// update decides which VIPs this node may serve. owners has the addresses of nodes. starting says that
// a new speaker does not know yet which VIPs of its predecessor may stay.
func (o *occupants) update(
	speakers map[string]election.Info, owners *plan.OwnAddresses, now time.Time,
) (starting bool) {
	if o.began.IsZero() {
		o.began = now
	}
	barred, reports := map[string]bool{}, reportsOf(speakers, o.config.Node)
	o.refused, o.messages = nil, map[netip.Addr]string{}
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
			o.messages[addr] = w.message()
		}
		if w.served {
			continue
		}
		barred[w.vip.Name] = true
		starting = starting || w.occupant == "" && now.Sub(o.began) < startWait
		if message := o.messages[addr]; message != "" {
			o.refused = append(o.refused, refusal{w.vip, v1alpha1.VIPReasonConflict, message})
		}
	}
	if starting {
		barred, o.refused = nil, nil
	}
	if !maps.Equal(o.barred, barred) {
		o.barred, o.from = barred, nil
	}
	return starting
}

// occupantOf describes the occupant that this node or another one has found, or returns "".
func (o *occupants) occupantOf(w *watched, other report) string {
	if other.node != "" && other.node < o.config.Node || w.found.MAC != "" && !o.foreign(w.found.MAC) {
		w.found = model.Occupant{}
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
				o.config.Recorder.Event(w.vip, corev1.EventTypeWarning, v1alpha1.VIPReasonConflict, w.message())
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

func (w *watched) message() string {
	kind := reason.Occupied
	if w.served {
		kind = reason.Shadowed
	}
	return kind.For(w.vip.Spec.Address, w.occupant).String()
}

// without removes the barred VIPs that no node holds, so that no rule stands between the node and the
// occupant. If nothing changed, without returns the same slice as before.
func (o *occupants) without(vips []*v1alpha1.VIP) []*v1alpha1.VIP {
	if len(o.barred) == 0 {
		return vips
	}
	if o.from == nil || !model.Same(o.from, vips) {
		o.from, o.to = vips, slices.DeleteFunc(slices.Clone(vips),
			func(vip *v1alpha1.VIP) bool { return o.barred[vip.Name] && !vip.Spec.OnLAN() })
	}
	return o.to
}

// published lists the occupants that this node found, for the heartbeat.
func (o *occupants) published() (all []model.Occupant) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, w := range o.watched {
		if w.found.MAC != "" && w.occupant != "" {
			all = append(all, w.found)
		}
	}
	slices.SortFunc(all, func(a, b model.Occupant) int { return a.VIP.Compare(b.VIP) })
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
		if sighting, used := found[b.Addr]; used && !sighting.Asking {
			w.found = model.Occupant{VIP: b.Addr, MAC: sighting.MAC, Interface: b.Interface}
			w.probesNeeded = freeProbes
		} else if w.probesNeeded--; w.probesNeeded <= 0 {
			w.found = model.Occupant{}
		}
		w.probed = true
	}
	return true
}

// vet finds the VIPs by BGP that this node must not serve. The result says whether the speaker knows
// enough to remove VIPs from the kernel and to open sessions.
func (s *Speaker) vet(machines []plan.Machine, status election.Status) (settled bool) {
	if !status.Settled || s.routing.bgp.Router == nil {
		return status.Settled
	}
	o, vips := s.occupants, s.unowned(machines)
	o.mu.Lock()
	o.track(vips, machines, s.routed)
	starting := o.update(status.Speakers, &s.ownAddresses.nodes, time.Now())
	o.mu.Unlock()
	s.conflicts.countOccupied(len(o.messages))
	return !starting
}
