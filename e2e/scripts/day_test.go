package scripts

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/stories"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// day plays one act at one site, and records what a client and an operator see.
type day struct {
	*stage
	place     daySite
	frontends []stories.Frontend
	podsMade  int
	open      []*connection
	failed    map[stories.Frontend]time.Duration
	failing   map[stories.Frontend]string
	lookedAt  time.Time
	cell      cell
	diary     []string // the causes of the cell
}

const (
	// statusEvery is the time between two calls of kubectl fairlead status.
	statusEvery = time.Second
	// calmTime is how long a site rests before and after an act.
	calmTime = 15 * time.Second
)

func newDay(ctx context.Context, place daySite) *day {
	d := &day{
		stage: newStage(ctx, stories.Site{Nodes: place.nodes, Networks: 1, Families: "dual", Candidates: nodesMost}),
		place: place, failed: map[stories.Frontend]time.Duration{}, failing: map[stories.Frontend]string{},
	}
	for _, addr := range place.addresses() {
		d.frontends = append(d.frontends, stories.Frontend{Service: "web", At: netip.AddrPortFrom(netip.MustParseAddr(addr), 80)})
	}
	for _, kind := range []string{"bgppeer", "vippool", "service", "configmap"} {
		if manifest := place.manifest(kind); manifest != "" {
			check(d.put([]byte(manifest)))
		}
	}
	for _, n := range d.members[:place.pods] {
		d.addPod("web", n.name)
	}
	d.lookedAt = time.Now().Add(-statusEvery / 2) // between the steps of an act, so that no look races with a step
	d.wait(calmTime)
	d.startCounting()
	d.cell.broke, d.cell.lostAddress, d.diary = false, false, nil
	return d
}

// startCounting forgets the failed requests and the status so far.
func (d *day) startCounting() {
	clear(d.failed)
	d.cell.failed, d.cell.red, d.cell.warned = 0, 0, 0
}

// finish lets the site come to rest, and returns the result.
func (d *day) finish() cell {
	d.wait(calmTime)
	for _, f := range d.frontends {
		if !slices.Contains(d.servicesAt(f.At.Addr()), "web") {
			d.cell.lostAddress = true
		}
	}
	return d.cell
}

func (d *day) record(format string, args ...any) {
	d.diary = append(d.diary, time.Now().Format("04:05.00 ")+fmt.Sprintf(format, args...))
}

// wait lets time pass, while the client asks and the operator looks.
func (d *day) wait(duration time.Duration) {
	for end := time.Now().Add(duration); time.Now().Before(end); {
		began := time.Now()
		if began.Sub(d.lookedAt) >= statusEvery {
			d.lookedAt = d.lookedAt.Add(statusEvery)
			d.readStatus()
			d.checkAddresses()
		}
		for _, reply := range d.Ask(d.frontends) {
			d.countReply(reply, time.Since(began))
		}
		d.locked(d.keepConnections)
	}
}

func (d *day) countReply(reply stories.Reply, lasted time.Duration) {
	prefix := "web"
	if d.place.backends == "Nodes" {
		prefix = "n"
	}
	if slices.ContainsFunc(reply.Answers, func(a stories.Answer) bool { return !strings.HasPrefix(a.Backend, prefix) }) {
		reply.Failure = "another Service answers"
	}
	if reply.Failure != d.failing[reply.Frontend] {
		d.failing[reply.Frontend] = reply.Failure
		d.record("%v: failure %q", reply.At, reply.Failure)
	}
	if reply.Failure != "" {
		d.failed[reply.Frontend] += lasted
		d.cell.failed = max(d.cell.failed, d.failed[reply.Frontend])
	}
}

func (d *day) readStatus() {
	if !d.APIWorks() {
		return
	}
	status, _, err := d.reader.Status(d.ctx, false)
	check(err)
	before := d.cell.status
	switch {
	case !status.Healthy:
		d.cell.status = "red"
		d.cell.red += statusEvery
	case !strings.Contains(status.Summary, "no problem"):
		d.cell.status = "warns"
		d.cell.warned += statusEvery
	default:
		d.cell.status = "green"
	}
	if d.cell.status == before {
		return
	}
	d.record("%s", status.Summary)
	for _, part := range status.Parts {
		for _, problem := range part.Problems {
			d.record("  ! %v", problem)
		}
	}
}

// checkAddresses notices that another Service has an address without web.
func (d *day) checkAddresses() {
	for _, f := range d.frontends {
		services := d.servicesAt(f.At.Addr())
		if len(services) > 0 && !slices.Contains(services, "web") {
			d.cell.lostAddress = true
		}
	}
}

func (d *day) servicesAt(addr netip.Addr) []string {
	for _, vip := range all[v1alpha1.VIP](d.world, "vips") {
		if vip.Spec.Address == addr.String() {
			return model.Map(vip.Spec.Frontends, func(f v1alpha1.Frontend) string { return f.Service.Name })
		}
	}
	return nil
}

// keepConnections keeps one connection open on each way to each pod, until that pod ends. The caller holds mu.
func (d *day) keepConnections() {
	var kept []*connection
	for _, c := range d.open {
		c.follow()
		switch {
		case !d.hasPod(c), c.broken != nil && d.continuesElsewhere(c):
			c.setCount(0)
		case c.broken != nil:
			d.cell.broke = true
			d.record("a connection to %v broke: %v", c.vip, c.broken)
		default:
			kept = append(kept, c)
		}
	}
	d.open = kept
	for _, f := range d.frontends {
		if d.failing[f] == "" {
			d.openConnections(model.Frontend{Addr: f.At.Addr(), Port: f.At.Port(), Proto: model.TCP})
		}
	}
}

func (d *day) openConnections(f model.Frontend) {
	for _, n := range d.entries(f.Addr) {
		opened := n.accept(f)
		if d.place.proxy {
			opened = []*connection{{entry: n, vip: f.Addr}}
		}
		for _, c := range opened {
			if !slices.ContainsFunc(d.open, func(old *connection) bool { return *old == *c }) {
				d.open = append(d.open, c)
			}
		}
	}
}

// hasPod reports whether the pod of a connection still runs. With Transparent the backend may be the pod's node.
func (d *day) hasPod(c *connection) bool {
	addr := c.backend.Addr()
	return c.isProxied() || slices.ContainsFunc(d.pods, func(p storyPod) bool {
		return p.address(addr.Is4()) == addr || slices.Contains(must(d.nodeNamed(p.Node)).own, addr)
	})
}

// continuesElsewhere reports whether a connection has moved to nodes that send it to its pod's node. With Transparent
// all nodes choose by the same hash, and only the pod's node has state.
func (d *day) continuesElsewhere(c *connection) bool {
	ways := d.entries(c.vip)
	if !d.place.bgp && !d.place.transparent || len(ways) == 0 || slices.Contains(ways, c.entry) {
		return false
	}
	host := c.entry.hostOf(c.backend.Addr())
	leadsToHost := func(b model.Backend) bool { return b.Weight > 0 && host.hostOf(b.Addr.Addr()) == host }
	for _, n := range ways {
		if n.kernel == nil {
			return false
		}
		server, _, _ := n.kernel.servers.VirtualService(c.service)
		if !slices.ContainsFunc(server.Backends, leadsToHost) {
			return false
		}
	}
	return true
}

// set begins or ends a state of the stories, such as restart, for some targets.
func (d *day) set(kind string, on bool, targets ...string) {
	d.record("%s of %v: %t", kind, targets, on)
	after := stories.Faults{}
	maps.Copy(after, d.faults)
	for _, target := range targets {
		after[stories.Fault{Kind: kind, Target: target}] = on
	}
	maps.DeleteFunc(after, func(_ stories.Fault, on bool) bool { return !on })
	d.SetFaults(d.faults, after)
}

func (d *day) podList() []stories.Pod {
	return model.Map(d.pods, func(p storyPod) stories.Pod { return p.Pod })
}

func (d *day) addPod(service, node string) {
	d.podsMade++
	d.record("a pod of %s is ready on %s", service, node)
	check(d.SetPods(append(d.podList(), stories.Pod{Name: fmt.Sprint(service, d.podsMade), Service: service, Node: node})))
}

// endPod deletes a pod, which serves for five more seconds.
func (d *day) endPod(pod stories.Pod) {
	d.record("the pod on %s terminates", pod.Node)
	pods := d.podList()
	at := slices.Index(pods, pod)
	pods[at].Terminating = true
	check(d.SetPods(pods))
	d.wait(5 * time.Second)
	check(d.SetPods(slices.Delete(pods, at, at+1)))
}
