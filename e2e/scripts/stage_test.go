package scripts

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/fairlead/fairlead/e2e/stories"
	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/model"
)

// stage plays a story in the world of the scripts.
type stage struct {
	*scriptRun
	site    stories.Site
	admin   *process
	reader  *collect.Reader
	faults  stories.Faults
	members []*node
	fakeKubernetes
	connections  map[stories.Frontend]*namedConnection
	idleClients  map[stories.Frontend]*idleClient
	serviceCache map[*object]*corev1.Service
}

func newStage(ctx context.Context, site stories.Site, flags ...string) *stage {
	s := &stage{
		scriptRun: &scriptRun{world: newWorld(ctx)}, site: site, connections: map[stories.Frontend]*namedConnection{},
		idleClients:  map[stories.Frontend]*idleClient{},
		serviceCache: map[*object]*corev1.Service{}, fakeKubernetes: newFakeKubernetes(),
	}
	s.twoNetworks, s.candidates = site.Networks == 2, site.Candidates
	s.isDeadNodePort = s.reachesNoPod
	s.lanSwitch.behaviors = []string{site.Switch}
	s.flags = append([]string{fmt.Sprint("--no-conflict-detection=", site.Switch == "proxy-arp")}, flags...)
	mustSucceed(s.setSecondLeaf(site.SecondLeaf()))
	mustSucceed(s.addNodes(site.NodeNames()))
	s.members = slices.Clone(s.nodes)
	s.startController()
	s.locked(func() { s.controlPlaneNodes = s.nodes[:site.ControlPlanes] })
	s.admin, _ = s.spawn(administrator, nil)
	s.reader = &collect.Reader{Clients: s.admin.clients(), SystemNamespace: namespace, Now: time.Now}
	must(s.store.create(objectKey{"daemonsets", namespace, "fairlead-speaker"}, &object{Object: map[string]any{
		"apiVersion": "apps/v1", "kind": "DaemonSet",
		"metadata": map[string]any{"name": "fairlead-speaker", "labels": map[string]any{"app.kubernetes.io/name": "fairlead"}},
	}}))
	return s
}

func (s *stage) Layout() stories.Layout {
	v4, v6, link := "192.0.2.", "2001:db8::", lanInterface
	if s.twoNetworks {
		v4, v6, link = "203.0.113.", "2001:db8:d::", dataInterface
	}
	l := stories.Layout{
		Pool: [2]string{v4 + "112/28", v6 + "110/124"}, Gateways: [2]string{v4 + "254", v6 + "254"},
		Client: [2]string{v4 + "50", v6 + "50"}, Server: [2]string{v4 + "60", v6 + "60"}, Router: routerAddress.String(), Interface: link,
	}
	if s.site.BGP() {
		l.Pool = [2]string{"198.51.100.112/28", "2001:db8:b::110/124"}
	}
	return l
}

func (s *stage) API() dynamic.Interface {
	return must(dynamic.NewForConfigAndClient(&rest.Config{Host: "http://api.invalid", QPS: -1}, &http.Client{Transport: s.admin}))
}

func (s *stage) APIWorks() (works bool) {
	s.locked(func() { works = s.hasAPI() && !s.store.full.Load() })
	return works
}

func (s *stage) Services() (services []*corev1.Service) {
	objects, _ := s.store.list(objectKey{resource: "services"})
	for _, o := range objects {
		if s.serviceCache[o] == nil {
			s.serviceCache[o] = convert[corev1.Service](o)
		}
		services = append(services, s.serviceCache[o])
	}
	return services
}

func (s *stage) SetFaults(before, after stories.Faults) {
	s.faults = after
	s.setBackup(before)
	s.changeAndNotify(s.setCluster)
	for _, n := range s.members {
		s.setNode(n, before)
	}
	for f := range after {
		if layer, is := strings.CutPrefix(f.Kind, "damage-"); is && !before[f] && !after.Has(f.Target, "poweroff") {
			mustSucceed(damageKernelState(must(s.nodeNamed(f.Target)), []string{layer}))
		} else if f.Kind == "kill-controller" && !before[f] {
			s.startController()
			s.controllers[slices.IndexFunc(s.controllers, (*process).isRunning)].kill()
		}
	}
	synctest.Wait()
}

// setBackup saves etcd when the fault restore begins, and restores it at the end.
func (s *stage) setBackup(before stories.Faults) {
	had, has := before.Any("restore", "restore-unbumped"), s.faults.Any("restore", "restore-unbumped")
	if has && !had {
		s.store.backUp()
	}
	if had && !has {
		mustSucceed(s.store.restore(before.Any("restore")))
		clear(s.sliceInputs)
	}
}

func (s *stage) Join(name string) error {
	mustSucceed(s.join(name))
	s.members = append(s.members, must(s.nodeNamed(name)))
	return nil
}

func (s *stage) Remove(name string) error {
	n := must(s.nodeNamed(name))
	s.members = slices.DeleteFunc(s.members, func(member *node) bool { return member == n })
	if err := s.removeNode(n, nil); !apierrors.IsNotFound(err) { // the event delete-node may have come first
		return err
	}
	return nil
}

func (s *stage) Link() (link stories.Link) {
	s.locked(func() {
		link.Holders = s.client.holders
		for _, n := range s.nodes {
			link.ARPRate = max(link.ARPRate, n.arpSent.peak)
			n.arpSent.peak = 0
		}
	})
	return link
}

// setCluster sets the faults that belong to no node. The caller holds mu.
func (s *stage) setCluster() {
	has := func(kind string) bool { return s.faults.Has(stories.Cluster, kind) }
	s.apiDown = has("api-down")
	s.store.full.Store(has("api-full"))
	s.router.down = has("router-down")
	s.router.rejectsRoutes = has("router-refuses")
	s.writeDelay = 0
	if has("api-slow") {
		s.writeDelay = time.Second
	}
	s.watchesStaleUntil = time.Time{}
	if has("stale-watches") {
		s.watchesStaleUntil = time.Now().Add(time.Hour)
	}
	s.loss, s.jitter = 0, 0
	if has("lose") {
		s.loss, s.jitter = 0.1, 50*time.Millisecond
	}
	s.firewalledAddresses = map[netip.Addr]bool{}
	for _, addr := range s.Layout().FirstAddresses() {
		s.foreignAddresses[addr] = has("stranger")
		if has("rule") {
			s.firewalledAddresses[addr] = true
		}
	}
	s.applyNetworkPolicy()
}

func (s *stage) setNode(n *node, before stories.Faults) {
	if s.faults.Has(n.name, "kill-relay") {
		mustSucceed(setRelay(n, []string{"missing"}))
	} else if before.Has(n.name, "kill-relay") {
		mustSucceed(setRelay(n, nil))
	}
	fault := s.faults.Speaker(n.name)
	switch fault {
	case before.Speaker(n.name):
	case "poweroff":
		mustSucceed(s.powerOff(n, nil))
		delete(s.bootReported, n.name)
	case "kill":
		n.kill()
	case "shutdown", "restart":
		mustSucceed(s.terminate(n, fault == "shutdown"))
	}
	if fault == "poweroff" {
		return
	}
	s.changeAndNotify(func() {
		n.speaker.frozen = fault == "freeze"
		n.cuts, n.clockSkew = nil, 0
		for f := range s.faults {
			if _, way, _ := strings.Cut(f.Kind, "-"); f.Target == n.name && (strings.HasPrefix(f.Kind, "cut-") || f.Kind == "no-pods") {
				n.cuts = append(n.cuts, way)
			}
		}
		if s.faults.Has(n.name, "skew") {
			n.clockSkew = time.Hour
		}
		if n.kernel == nil {
			n.kernel = newKernel(n)
		}
		s.setKernel(n)
	})
}

// modules has what a kernel lacks in each fault.
var modules = map[string][]string{
	"lack-ipvs": {model.ModuleIPVS}, "lack-mh": {"mh"}, "lack-schedulers": {"rr", "wrr", "lc", "wlc", "sh"},
}

// setKernel sets the faults of a node's kernel and of the other programs there. The caller holds mu.
func (s *stage) setKernel(n *node) {
	has := func(kind string) bool { return s.faults.Has(n.name, kind) }
	n.backendsHang, n.noPolicyLoop = has("silent"), has("noloop")
	n.missingModules, n.dropStep, n.unlistedAddresses, n.hostPorts = nil, "", nil, nil
	for kind, lacks := range modules {
		if has(kind) {
			n.missingModules = append(n.missingModules, lacks...)
		}
	}
	for _, step := range []model.ProbeStep{model.StepAnswered, model.StepAdmitted, model.StepArrived} {
		if has("drop-" + string(step)) {
			n.dropStep = step
		}
	}
	if has("own") {
		n.unlistedAddresses = s.Layout().FirstAddresses()
	}
	if has("hostport") {
		port, _ := stories.Ports("a")
		for _, ipv4 := range []bool{true, false} {
			n.hostPorts = append(n.hostPorts, model.Frontend{Addr: podAddress(n.name, 99, ipv4), Port: port, Proto: model.TCP})
		}
	}
	n.kernel.syncWithNode(n)
}

// requestInterval is the time between two requests of a story's client.
const requestInterval = 50 * time.Millisecond

func (s *stage) Ask(frontends []stories.Frontend) (replies []stories.Reply) {
	for _, n := range s.members {
		if s.faults.Speaker(n.name) == "" && !n.speaker.isRunning() {
			n.start()
		}
	}
	s.syncNodesAndSlices()
	s.advanceOneStep(requestInterval)
	s.locked(func() {
		for _, f := range frontends {
			replies = append(replies, s.sendRequest(f))
		}
	})
	return replies
}

func (s *stage) Status() bool {
	ctx, cancel := context.WithTimeout(s.ctx, requestInterval)
	defer cancel()
	status, _, err := s.reader.Status(ctx, false)
	return err == nil && status.Healthy
}

func (s *stage) Why(addr netip.Addr) string {
	ctx, cancel := context.WithTimeout(s.ctx, requestInterval)
	defer cancel()
	answers, err := s.reader.Why(ctx, addr.String())
	if err != nil {
		return err.Error()
	}
	return answers[0].Summary
}

func (s *stage) Kernel(name string) []string {
	n := must(s.nodeNamed(name))
	lines := strings.Split(must(s.print([]string{name, "addresses"})), "\n")
	for set, elements := range n.kernel.table.List().Elements {
		for _, element := range elements {
			lines = append(lines, set+" "+element)
		}
	}
	for _, server := range must(n.kernel.ipvs.VirtualServices()) {
		if server.Mark.IsForSYNs() && n.hasConnections(server.Frontend) {
			// The manual keeps this service until its connections are closed, and a fresh start cannot know of them.
			lines = slices.DeleteFunc(lines, func(line string) bool { return line == fmt.Sprintf("marks %#x", uint32(server.Mark)) })
			continue
		}
		lines = append(lines, fmt.Sprint(server.Frontend, server.Scheduler, server.Persistence))
		for _, b := range server.Backends {
			lines = append(lines, fmt.Sprintf("%v -r %v %v -w %d", server.Frontend, b.Addr, b.Forwarding, b.Weight))
		}
	}
	s.locked(func() {
		for _, route := range s.router.peers[n.number].routes {
			lines = append(lines, fmt.Sprint("route to ", prefixOf(route), " with rank ", route.Rank))
		}
	})
	return lines
}

func (n *node) hasConnections(service model.Frontend) bool {
	counts := must(n.kernel.ipvs.Connections(service))
	return slices.ContainsFunc(slices.Collect(maps.Values(counts)), func(count int) bool { return count > 0 })
}
