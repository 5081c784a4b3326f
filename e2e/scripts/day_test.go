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

// dayRun plays one act at one site, and records what a client and an operator see.
type dayRun struct {
	*stage
	daySite         daySite
	frontends       []stories.Frontend
	podCount        int
	openConnections []*connection
	failedFor       map[stories.Frontend]time.Duration
	lastFailure     map[stories.Frontend]string
	lastCheckAt     time.Time
	result          dayResult
	log             []string // the causes of the cell
}

const (
	// statusEvery is the time between two calls of kubectl fairlead status.
	statusEvery = time.Second
	// restTime is how long a site rests before and after an act.
	restTime = 15 * time.Second
)

func newDayRun(ctx context.Context, place daySite) *dayRun {
	d := &dayRun{
		stage:   newStage(ctx, stories.Site{Nodes: place.nodes, Networks: 1, Families: "dual", Candidates: maxNodes}),
		daySite: place, failedFor: map[stories.Frontend]time.Duration{}, lastFailure: map[stories.Frontend]string{},
	}
	for _, addr := range place.addresses() {
		d.frontends = append(d.frontends, stories.Frontend{Service: "web", At: netip.AddrPortFrom(netip.MustParseAddr(addr), 80)})
	}
	for _, kind := range []string{"bgppeer", "vippool", "service", "configmap"} {
		if manifest := place.manifest(kind); manifest != "" {
			mustSucceed(d.createOrMerge([]byte(manifest)))
		}
	}
	for _, n := range d.members[:place.pods] {
		d.addPod("web", n.name)
	}
	d.lastCheckAt = time.Now().Add(-statusEvery / 2) // between the steps of an act, so that no look races with a step
	d.wait(restTime)
	d.startCounting()
	d.result.connectionBroke, d.result.lostAddress, d.log = false, false, nil
	return d
}

// startCounting forgets the failed requests and the status so far.
func (d *dayRun) startCounting() {
	clear(d.failedFor)
	d.result.failedFor, d.result.statusFailedFor, d.result.statusWarnedFor = 0, 0, 0
}

// finish lets the site come to rest, and returns the result.
func (d *dayRun) finish() dayResult {
	d.wait(restTime)
	for _, f := range d.frontends {
		if !slices.Contains(d.servicesAt(f.At.Addr()), "web") {
			d.result.lostAddress = true
		}
	}
	return d.result
}

func (d *dayRun) record(format string, args ...any) {
	d.log = append(d.log, time.Now().Format("04:05.00 ")+fmt.Sprintf(format, args...))
}

// wait lets time pass, while the client asks and the operator looks.
func (d *dayRun) wait(duration time.Duration) {
	for end := time.Now().Add(duration); time.Now().Before(end); {
		began := time.Now()
		if began.Sub(d.lastCheckAt) >= statusEvery {
			d.lastCheckAt = d.lastCheckAt.Add(statusEvery)
			d.readStatus()
			d.checkAddresses()
		}
		for _, reply := range d.Ask(d.frontends) {
			d.countReply(reply, time.Since(began))
		}
		d.locked(d.keepConnections)
	}
}

func (d *dayRun) countReply(reply stories.Reply, lasted time.Duration) {
	prefix := "web"
	if d.daySite.backends == "Nodes" {
		prefix = "n"
	}
	if slices.ContainsFunc(reply.Answers, func(a stories.Answer) bool { return !strings.HasPrefix(a.Backend, prefix) }) {
		reply.Failure = "another Service answers"
	}
	if reply.Failure != d.lastFailure[reply.Frontend] {
		d.lastFailure[reply.Frontend] = reply.Failure
		d.record("%v: failure %q", reply.At, reply.Failure)
	}
	if reply.Failure != "" {
		d.failedFor[reply.Frontend] += lasted
		d.result.failedFor = max(d.result.failedFor, d.failedFor[reply.Frontend])
	}
}

func (d *dayRun) readStatus() {
	if !d.APIWorks() {
		return
	}
	status, _, err := d.reader.Status(d.ctx, false)
	mustSucceed(err)
	before := d.result.status
	switch {
	case !status.Healthy:
		d.result.status = "red"
		d.result.statusFailedFor += statusEvery
	case !strings.Contains(status.Summary, "no problem"):
		d.result.status = "warns"
		d.result.statusWarnedFor += statusEvery
	default:
		d.result.status = "green"
	}
	if d.result.status == before {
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
func (d *dayRun) checkAddresses() {
	for _, f := range d.frontends {
		services := d.servicesAt(f.At.Addr())
		if len(services) > 0 && !slices.Contains(services, "web") {
			d.result.lostAddress = true
		}
	}
}

func (d *dayRun) servicesAt(addr netip.Addr) []string {
	for _, vip := range listObjects[v1alpha1.VIP](d.world, "vips") {
		if vip.Spec.Address == addr.String() {
			return model.Map(vip.Spec.Frontends, func(f v1alpha1.Frontend) string { return f.Service.Name })
		}
	}
	return nil
}

// keepConnections keeps one connection open on each way to each pod, until that pod ends. The caller holds mu.
func (d *dayRun) keepConnections() {
	var kept []*connection
	for _, c := range d.openConnections {
		c.updateState()
		switch {
		case !d.hasPod(c), c.broken != nil && d.continuesElsewhere(c):
			c.close()
		case c.broken != nil:
			d.result.connectionBroke = true
			d.record("a connection to %v broke: %v", c.vip, c.broken)
		default:
			kept = append(kept, c)
		}
	}
	d.openConnections = kept
	for _, f := range d.frontends {
		if d.lastFailure[f] == "" {
			d.openNewConnections(model.Frontend{Addr: f.At.Addr(), Port: f.At.Port(), Proto: model.TCP})
		}
	}
}

func (d *dayRun) openNewConnections(f model.Frontend) {
	for _, n := range d.entryNodes(f.Addr) {
		opened := n.openToEachBackend(f)
		if d.daySite.proxy {
			opened = []*connection{{entryNode: n, vip: f.Addr}}
		}
		for _, c := range opened {
			isSame := func(old *connection) bool {
				return old.entryNode == c.entryNode && old.vip == c.vip && old.service == c.service && old.backend == c.backend
			}
			if !slices.ContainsFunc(d.openConnections, isSame) {
				d.openConnections = append(d.openConnections, c)
			}
		}
	}
}

// hasPod reports whether the pod of a connection still runs. With Transparent the backend may be the pod's node.
func (d *dayRun) hasPod(c *connection) bool {
	addr := c.backend.Addr()
	return c.isProxied() || slices.ContainsFunc(d.pods, func(p storyPod) bool {
		return p.address(addr.Is4()) == addr || slices.Contains(must(d.nodeNamed(p.Node)).addresses, addr)
	})
}

// continuesElsewhere reports whether a connection has moved to nodes that send it to its pod's node. With Transparent
// all nodes choose by the same hash, and only the pod's node has state.
func (d *dayRun) continuesElsewhere(c *connection) bool {
	ways := d.entryNodes(c.vip)
	if !d.daySite.bgp && !d.daySite.transparent || len(ways) == 0 || slices.Contains(ways, c.entryNode) {
		return false
	}
	host := c.entryNode.hostOf(c.backend.Addr())
	leadsToHost := func(b model.Backend) bool { return b.Weight > 0 && host.hostOf(b.Addr.Addr()) == host }
	for _, n := range ways {
		if n.kernel == nil {
			return false
		}
		server, _, _ := n.kernel.ipvs.VirtualService(c.service)
		if !slices.ContainsFunc(server.Backends, leadsToHost) {
			return false
		}
	}
	return true
}

// setFault begins or ends a state of the stories, such as restart, for some targets.
func (d *dayRun) setFault(kind string, on bool, targets ...string) {
	d.record("%s of %v: %t", kind, targets, on)
	after := stories.Faults{}
	maps.Copy(after, d.faults)
	for _, target := range targets {
		after[stories.Fault{Kind: kind, Target: target}] = on
	}
	maps.DeleteFunc(after, func(_ stories.Fault, on bool) bool { return !on })
	d.SetFaults(d.faults, after)
}

func (d *dayRun) podList() []stories.Pod {
	return model.Map(d.pods, func(p storyPod) stories.Pod { return p.Pod })
}

func (d *dayRun) addPod(service, node string) {
	d.podCount++
	d.record("a pod of %s is ready on %s", service, node)
	mustSucceed(d.SetPods(append(d.podList(), stories.Pod{Name: fmt.Sprint(service, d.podCount), Service: service, Node: node})))
}

// endPod deletes a pod, which serves for five more seconds.
func (d *dayRun) endPod(pod stories.Pod) {
	d.record("the pod on %s terminates", pod.Node)
	pods := d.podList()
	at := slices.Index(pods, pod)
	pods[at].Terminating = true
	mustSucceed(d.SetPods(pods))
	d.wait(5 * time.Second)
	mustSucceed(d.SetPods(slices.Delete(pods, at, at+1)))
}
