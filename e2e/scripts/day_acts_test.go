package scripts

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/stories"
)

// act is something that people do on purpose.
type act struct {
	name, text string
	fits       func(daySite) bool
	play       func(*day)
}

// statusMargin returns how much the times of status may vary. In the controllers' election client-go waits at random
// for up to 4.4 s.
func (a act) statusMargin() time.Duration {
	if a.name == "new-controller" || strings.HasPrefix(a.name, "boot-") {
		return 5 * time.Second
	}
	return statusEvery // one look may come before or after a change
}

func anySite(daySite) bool        { return true }
func severalNodes(s daySite) bool { return s.nodes > 1 }
func withLine(s daySite) bool     { return s.line }
func withBGP(s daySite) bool      { return s.bgp }

const (
	// pause is the time between two commands of a person.
	pause = 5 * time.Second
	// bootTime is how long a machine is off, and the time between two steps of a boot.
	bootTime = 20 * time.Second
)

var acts = []act{
	{"rollout-5s", "The speakers are replaced in turn, and each image pull takes 5 s.", anySite, rollOut(5 * time.Second)},
	{"rollout-45s", "Each pull takes 45 s.", anySite, rollOut(45 * time.Second)},
	{"rollout-100s", "Each pull takes 100 s.", anySite, rollOut(100 * time.Second)},
	{"new-controller", "Both controllers are replaced in turn.", anySite, (*day).replaceControllers},
	{"update-pods", "Each pod gets a successor on its node, and ends 5 s later.", anySite, updatePods(0)},
	{"update-pods-elsewhere", "Each successor is on the next node.", severalNodes, updatePods(1)},
	{"cordon", "n1 is cordoned, and uncordoned.", anySite, func(d *day) {
		d.cordon(true)
		d.cordon(false)
	}},
	{"drain", "n1 is cordoned, and its pod terminates at once. The successor is ready 3 s later, and the pod ends after 12 s. Some clients are idle.",
		severalNodes, (*day).drain},
	{"reboot", "n1 is cordoned, drained, off for 20 s, and uncordoned.", anySite, (*day).reboot},
	{"join", "A node joins, and gets no pod.", anySite, func(d *day) { check(d.Join("n4")) }},
	{"retire", "n1 is drained and shut down, and its Node is deleted 5 s later.", severalNodes, (*day).retire},

	{"edit-service", "The Service gets a second port.", anySite, (*day).addPort},
	{"recreate-service", "The Service is deleted, and applied again 5 s later.", anySite, recreate("service", pause)},
	{"recreate-wanted-service", "The same, while a Service of another team waits for the address for 15 s.", anySite, (*day).recreateWanted},
	{"edit-pool", "The pool grows.", anySite, func(d *day) { check(d.put([]byte(d.place.pool(119)))) }},
	{"recreate-pool", "The pool is deleted, and applied again 5 s later.", anySite, recreate("vippool", pause)},
	{"edit-configmap", "The ConfigMap gets another line.", withLine, edit("configmap", "data: {192.0.2.101: default/web}")},
	{"take-team-out", "A team joins the line, asks for its address, is taken out, and gives up 5 s later.", withLine, (*day).takeTeamOut},
	{"recreate-configmap", "The ConfigMap is deleted, and applied again 5 s later.", withLine, recreate("configmap", pause)},
	{"label-bgppeer", "The BGPPeer gets a label.", withBGP, edit("bgppeer", "metadata: {labels: {rack: a}}")},
	{"edit-bgppeer", "The BGPPeer gets another hold time, which needs new sessions.", withBGP, edit("bgppeer", "spec: {holdSeconds: 30}")},
	{"recreate-bgppeer", "The only BGPPeer is deleted, and applied again 20 s later.", withBGP, recreate("bgppeer", 4*pause)},

	{"boot-nodes-last", "After a power cut the router, the API server and the nodes start. Times count from the last start.",
		anySite, boot("router", "api", "nodes")},
	{"boot-api-last", "The order is router, nodes, API server.", anySite, boot("router", "nodes", "api")},
	{"boot-router-last", "The order is API server, nodes, router.", anySite, boot("api", "nodes", "router")},
	{"boot-holder-late", "The order is router, API server, other nodes. Times count from then, and n1 follows 40 s later.",
		severalNodes, (*day).bootHolderLate},
}

// stop ends a speaker for a restart or a shutdown, and waits for its end as kubelet does.
func (d *day) stop(n *node, why string) {
	d.set(why, true, n.name)
	for end := time.Now().Add(30 * time.Second); n.speaker.runs() && time.Now().Before(end); {
		d.wait(moment)
	}
	n.kill()
}

func rollOut(pull time.Duration) func(*day) {
	return func(d *day) {
		for _, n := range d.members {
			d.stop(n, "restart")
			d.wait(pull)
			d.set("restart", false, n.name)
			d.wait(pause)
		}
	}
}

func (d *day) replaceControllers() {
	for _, old := range slices.Clone(d.controllers) {
		d.startController()
		d.wait(pause)
		old.stop()
	}
}

// updatePods is a rolling update. The successor of a pod is some nodes further.
func updatePods(further int) func(*day) {
	return func(d *day) {
		for i, old := range d.podList() {
			d.addPod("web", d.members[(i+further)%len(d.members)].name)
			d.wait(2 * moment) // the Deployment sees that the pod is ready
			d.endPod(old)
		}
	}
}

func (d *day) cordon(on bool) {
	d.record("cordon of n1: %t", on)
	check(d.patch(keyOf("node", "n1"), fmt.Sprintf("spec: {unschedulable: %t}", on)))
	d.wait(pause)
}

// drain is kubectl drain with a Deployment: the successor of a pod starts only when that pod terminates.
func (d *day) drain() {
	d.locked(func() {
		for _, f := range d.frontends {
			check(d.subscribe(f.At.String(), outsideHost))
		}
	})
	d.record("n1 is drained")
	check(d.patch(keyOf("node", "n1"), "spec: {unschedulable: true}"))
	pods := d.podList()
	pods[0].Terminating = true
	check(d.SetPods(pods))
	d.wait(3 * time.Second)
	d.addPod("web", "n2")
	d.wait(9 * time.Second)
	d.locked(func() {
		if err := d.expectFate("served", outsideHost); err != nil {
			d.cell.broke = true
			d.record("an idle connection broke: %v", err)
		}
	})
	check(d.SetPods(d.podList()[1:]))
}

// drainAndShutDown empties n1, and switches it off. The successor of its pod is ready in time, if there is another node.
func (d *day) drainAndShutDown() {
	d.cordon(true)
	if len(d.members) > 1 {
		d.addPod("web", "n2")
	}
	d.endPod(d.pods[0].Pod)
	d.wait(pause)
	d.stop(d.members[0], "shutdown")
	d.set("poweroff", true, "n1")
	d.set("shutdown", false, "n1")
}

func (d *day) reboot() {
	d.drainAndShutDown()
	d.wait(bootTime)
	d.set("poweroff", false, "n1")
	d.wait(pause)
	d.cordon(false)
	if len(d.pods) == 0 {
		d.addPod("web", "n1")
	}
}

func (d *day) retire() {
	d.drainAndShutDown()
	d.wait(pause)
	check(d.Remove("n1"))
}

func edit(kind, change string) func(*day) {
	return func(d *day) { check(d.patch(keyOf(kind, objectNames[kind]), change)) }
}

func (d *day) addPort() {
	edit("service", fmt.Sprintf("spec: {ports: [%s, %s]}", d.place.port("http", 80, 8080), d.place.port("https", 443, 8443)))(d)
}

func recreate(kind string, after time.Duration) func(*day) {
	return func(d *day) {
		d.record("the %s is deleted", kind)
		must(d.store.delete(keyOf(kind, objectNames[kind]), nil))
		d.wait(after)
		check(d.put([]byte(d.place.manifest(kind))))
	}
}

func (d *day) recreateWanted() {
	d.addPod("cart", "n1")
	check(d.put([]byte(d.place.otherTeam(80))))
	d.wait(pause)
	recreate("service", pause)(d)
	d.wait(pause)
	must(d.store.delete(keyOf("service", "shop/cart"), nil))
}

func (d *day) takeTeamOut() {
	d.addPod("cart", "n1")
	check(d.put([]byte(d.place.configMap("default/web, shop/cart"))))
	d.wait(moment)
	check(d.put([]byte(d.place.otherTeam(81))))
	d.wait(pause)
	check(d.put([]byte(d.place.configMap("default/web"))))
	d.wait(pause)
	must(d.store.delete(keyOf("service", "shop/cart"), nil))
}

func boot(order ...string) func(*day) {
	return func(d *day) {
		nodes := d.site.NodeNames()
		setOff := map[string]func(off bool){
			"router": func(off bool) { d.set("router-down", off, stories.Cluster) },
			"api":    func(off bool) { d.set("api-down", off, stories.Cluster) },
			"nodes":  func(off bool) { d.set("poweroff", off, nodes...) },
			"others": func(off bool) { d.set("poweroff", off, nodes[1:]...) },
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
		d.cell.broke = false // the power cut has ended all earlier connections
		d.wait(bootTime)
	}
}

func (d *day) bootHolderLate() {
	boot("router", "api", "others")(d)
	d.wait(bootTime)
	d.set("poweroff", false, "n1")
}
