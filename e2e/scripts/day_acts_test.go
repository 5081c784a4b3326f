package scripts

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/stories"
)

// operation is something that people do on purpose.
type operation struct {
	name, description string
	appliesTo         func(daySite) bool
	run               func(*dayRun)
}

// statusMargin returns how much the times of status may vary. In the controllers' election client-go waits at random
// for up to 4.4 s.
func (a operation) statusMargin() time.Duration {
	if a.name == "new-controller" || strings.HasPrefix(a.name, "boot-") {
		return 5 * time.Second
	}
	return statusEvery // one look may come before or after a change
}

func anySite(daySite) bool         { return true }
func severalNodes(s daySite) bool  { return s.nodes > 1 }
func withConfigMap(s daySite) bool { return s.usesConfigMap }
func withBGP(s daySite) bool       { return s.bgp }

const (
	// pause is the time between two commands of a person.
	pause = 5 * time.Second
	// bootTime is how long a machine is off, and the time between two steps of a boot.
	bootTime = 20 * time.Second
)

var operations = []operation{
	{"rollout-5s", "The speakers are replaced in turn, and each image pull takes 5 s.", anySite, rollOut(5 * time.Second)},
	{"rollout-45s", "Each pull takes 45 s.", anySite, rollOut(45 * time.Second)},
	{"rollout-100s", "Each pull takes 100 s.", anySite, rollOut(100 * time.Second)},
	{"new-controller", "Both controllers are replaced in turn.", anySite, (*dayRun).replaceControllers},
	{"update-pods", "Each pod gets a successor on its node, and ends 5 s later.", anySite, updatePods(0)},
	{"update-pods-elsewhere", "Each successor is on the next node.", severalNodes, updatePods(1)},
	{"cordon", "n1 is cordoned, and uncordoned.", anySite, func(d *dayRun) {
		d.cordon(true)
		d.cordon(false)
	}},
	{"drain", "n1 is cordoned, and its pod terminates at once. The successor is ready 3 s later, and the pod ends after 12 s. Some clients are idle.",
		severalNodes, (*dayRun).drain},
	{"reboot", "n1 is cordoned, drained, off for 20 s, and uncordoned.", anySite, (*dayRun).reboot},
	{"join", "A node joins, and gets no pod.", anySite, func(d *dayRun) { mustSucceed(d.Join("n4")) }},
	{"retire", "n1 is drained and shut down, and its Node is deleted 5 s later.", severalNodes, (*dayRun).retireNode},

	{"edit-service", "The Service gets a second port.", anySite, (*dayRun).addPort},
	{"recreate-service", "The Service is deleted, and applied again 5 s later.", anySite, recreateOperation("service", pause)},
	{"recreate-wanted-service", "The same, while a Service of another team waits for the address for 15 s.", anySite, (*dayRun).recreateContestedService},
	{"edit-pool", "The pool grows.", anySite, func(d *dayRun) { mustSucceed(d.createOrMerge([]byte(d.daySite.pool(119)))) }},
	{"recreate-pool", "The pool is deleted, and applied again 5 s later.", anySite, recreateOperation("vippool", pause)},
	{"edit-configmap", "The ConfigMap gets another line.", withConfigMap, editOperation("configmap", "data: {192.0.2.101: default/web}")},
	{"take-team-out", "A team joins the line, asks for its address, is taken out, and gives up 5 s later.", withConfigMap, (*dayRun).removeServiceFromMap},
	{"recreate-configmap", "The ConfigMap is deleted, and applied again 5 s later.", withConfigMap, recreateOperation("configmap", pause)},
	{"label-bgppeer", "The BGPPeer gets a label.", withBGP, editOperation("bgppeer", "metadata: {labels: {rack: a}}")},
	{"edit-bgppeer", "The BGPPeer gets another hold time, which needs new sessions.", withBGP, editOperation("bgppeer", "spec: {holdSeconds: 30}")},
	{"recreate-bgppeer", "The only BGPPeer is deleted, and applied again 20 s later.", withBGP, recreateOperation("bgppeer", 4*pause)},

	{"boot-nodes-last", "After a power cut the router, the API server and the nodes start. Times count from the last start.",
		anySite, bootInOrder("router", "api", "nodes")},
	{"boot-api-last", "The order is router, nodes, API server.", anySite, bootInOrder("router", "nodes", "api")},
	{"boot-router-last", "The order is API server, nodes, router.", anySite, bootInOrder("api", "nodes", "router")},
	{"boot-holder-late", "The order is router, API server, other nodes. Times count from then, and n1 follows 40 s later.",
		severalNodes, (*dayRun).bootHolderLate},
}

// stop ends a speaker for a restart or a shutdown, and waits for its end as kubelet does.
func (d *dayRun) stop(n *node, why string) {
	d.setFault(why, true, n.name)
	for end := time.Now().Add(30 * time.Second); n.speaker.isRunning() && time.Now().Before(end); {
		d.wait(requestInterval)
	}
	n.kill()
}

func rollOut(pull time.Duration) func(*dayRun) {
	return func(d *dayRun) {
		for _, n := range d.members {
			d.stop(n, "restart")
			d.wait(pull)
			d.setFault("restart", false, n.name)
			d.wait(pause)
		}
	}
}

func (d *dayRun) replaceControllers() {
	for _, old := range slices.Clone(d.controllers) {
		d.startController()
		d.wait(pause)
		old.stop()
	}
}

// updatePods is a rolling update. The successor of a pod is some nodes further.
func updatePods(further int) func(*dayRun) {
	return func(d *dayRun) {
		for i, old := range d.podList() {
			d.addPod("web", d.members[(i+further)%len(d.members)].name)
			d.wait(2 * requestInterval) // the Deployment sees that the pod is ready
			d.endPod(old)
		}
	}
}

func (d *dayRun) cordon(on bool) {
	d.record("cordon of n1: %t", on)
	mustSucceed(d.patch(keyOf("node", "n1"), fmt.Sprintf("spec: {unschedulable: %t}", on)))
	d.wait(pause)
}

// drain is kubectl drain with a Deployment: the successor of a pod starts only when that pod terminates.
func (d *dayRun) drain() {
	d.locked(func() {
		for _, f := range d.frontends {
			mustSucceed(d.subscribe(f.At.String(), outsideHost))
		}
	})
	d.record("n1 is drained")
	mustSucceed(d.patch(keyOf("node", "n1"), "spec: {unschedulable: true}"))
	pods := d.podList()
	pods[0].Terminating = true
	mustSucceed(d.SetPods(pods))
	d.wait(3 * time.Second)
	d.addPod("web", "n2")
	d.wait(9 * time.Second)
	d.locked(func() {
		if err := d.expectOutcome("served", outsideHost); err != nil {
			d.result.connectionBroke = true
			d.record("an idle connection broke: %v", err)
		}
	})
	mustSucceed(d.SetPods(d.podList()[1:]))
}

// drainAndShutDown empties n1, and switches it off. The successor of its pod is ready in time, if there is another node.
func (d *dayRun) drainAndShutDown() {
	d.cordon(true)
	if len(d.members) > 1 {
		d.addPod("web", "n2")
	}
	d.endPod(d.pods[0].Pod)
	d.wait(pause)
	d.stop(d.members[0], "shutdown")
	d.setFault("poweroff", true, "n1")
	d.setFault("shutdown", false, "n1")
}

func (d *dayRun) reboot() {
	d.drainAndShutDown()
	d.wait(bootTime)
	d.setFault("poweroff", false, "n1")
	d.wait(pause)
	d.cordon(false)
	if len(d.pods) == 0 {
		d.addPod("web", "n1")
	}
}

func (d *dayRun) retireNode() {
	d.drainAndShutDown()
	d.wait(pause)
	mustSucceed(d.Remove("n1"))
}

func editOperation(kind, change string) func(*dayRun) {
	return func(d *dayRun) { mustSucceed(d.patch(keyOf(kind, objectNames[kind]), change)) }
}

func (d *dayRun) addPort() {
	editOperation("service", fmt.Sprintf("spec: {ports: [%s, %s]}", d.daySite.port("http", 80, 8080), d.daySite.port("https", 443, 8443)))(d)
}

func recreateOperation(kind string, after time.Duration) func(*dayRun) {
	return func(d *dayRun) {
		d.record("the %s is deleted", kind)
		must(d.store.delete(keyOf(kind, objectNames[kind]), nil))
		d.wait(after)
		mustSucceed(d.createOrMerge([]byte(d.daySite.manifest(kind))))
	}
}

func (d *dayRun) recreateContestedService() {
	d.addPod("cart", "n1")
	mustSucceed(d.createOrMerge([]byte(d.daySite.competingService(80))))
	d.wait(pause)
	recreateOperation("service", pause)(d)
	d.wait(pause)
	must(d.store.delete(keyOf("service", "shop/cart"), nil))
}

func (d *dayRun) removeServiceFromMap() {
	d.addPod("cart", "n1")
	mustSucceed(d.createOrMerge([]byte(d.daySite.configMap("default/web, shop/cart"))))
	d.wait(requestInterval)
	mustSucceed(d.createOrMerge([]byte(d.daySite.competingService(81))))
	d.wait(pause)
	mustSucceed(d.createOrMerge([]byte(d.daySite.configMap("default/web"))))
	d.wait(pause)
	must(d.store.delete(keyOf("service", "shop/cart"), nil))
}

func bootInOrder(order ...string) func(*dayRun) {
	return func(d *dayRun) {
		nodes := d.site.NodeNames()
		setOff := map[string]func(off bool){
			"router": func(off bool) { d.setFault("router-down", off, stories.Cluster) },
			"api":    func(off bool) { d.setFault("api-down", off, stories.Cluster) },
			"nodes":  func(off bool) { d.setFault("poweroff", off, nodes...) },
			"others": func(off bool) { d.setFault("poweroff", off, nodes[1:]...) },
		}
		for _, part := range []string{"router", "api", "nodes"} {
			setOff[part](true)
		}
		for _, c := range d.controllers {
			c.kill()
		}
		for _, part := range order {
			d.wait(bootTime)
			setOff[part](false)
		}
		d.startCounting()
		d.result.connectionBroke = false // the power cut has ended all earlier connections
		d.wait(bootTime)
	}
}

func (d *dayRun) bootHolderLate() {
	bootInOrder("router", "api", "others")(d)
	d.wait(bootTime)
	d.setFault("poweroff", false, "n1")
}
