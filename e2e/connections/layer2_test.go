package connections

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/traffic"
	"github.com/fairlead/fairlead/e2e/scenario"
)

const nodePorts = "kind: NodePort"

var layer2Modes = []mode{
	{name: "masquerade", forwarding: masquerade, fromPod: true},
	{name: "transparent", forwarding: transparent, fromPod: true},
	{name: "local", forwarding: masquerade, local: true},
	{name: "service-proxy", forwarding: serviceProxy},
	{name: "guarded", forwarding: transparent, pool: healthCheck, service: sourceRanges},
	{name: "affinity", forwarding: masquerade, service: "sessionAffinity: ClientIP"},
	{name: "port-range", forwarding: transparent, portRange: true},
	{name: "masqueraded-range", forwarding: masquerade, portRange: true},
	{name: "direct", forwarding: direct, selector: "app: host", fromPod: true},
	{name: "tunnel", forwarding: tunnel, backends: "kind: Nodes, port: 9000, nodeSelector: {matchLabels: {ingress: 'yes'}}"},
	{name: "node-port", forwarding: masquerade, backends: nodePorts},
	{name: "static", forwarding: masquerade, backends: "kind: Static, addresses: [10.87.254.1, 'fd87::fe:1']"},
	{name: "proxy-protocol", forwarding: masquerade, proxyProtocol: true},
	{name: "egress", forwarding: masquerade, selector: "app: mail", egress: true},
}

var layer2Operations = []operation{
	{"standby replaced", restartSpeaker(cluster.StopSpeaker, "n3")},
	{"standby killed", restartSpeaker(cluster.KillSpeaker, "n2")},
	{"holder replaced", replaceHolder},
	{"speakers replaced together", replaceTogether},
	{"holder cordoned", cordonHolder},
	{"holder in maintenance", labelHolder},
	{"holder killed", killHolder},
	{"objects edited", editObjects},
	{"kube-proxy restarted", restartKubeProxy},
	{"probes fail", failProbes},
	{"selector changed", changeSelector},
	{"pod replaced", rollPod},
	{"rolling update", rollUnderLoad},
	{"node deselected", cleanStandby},
	{"node retired", retireStandby},
	{"control plane lost", loseControlPlane},
}

func TestLayer2(t *testing.T) { layer2Site(t).play(layer2Operations) }

func layer2Site(t *testing.T) *run { return layer2SiteWith(t, layer2Modes) }

// layer2SiteWith returns a site that has a web pod and a server on each node. n1 holds all VIPs. The pods of n3 are outside its Node's podCIDRs, as with
// the IPAM of Calico or Cilium.
func layer2SiteWith(t *testing.T, modes []mode) *run {
	r := newRun(t, "client", "10.87.100.", "fd87::100:", modes)
	r.restore = r.moveToN1
	n3 := r.retire("n3")
	n3.Spec.PodCIDR, n3.Spec.PodCIDRs = "10.245.3.0/24", []string{"10.245.3.0/24", "fd00:245:0:3::/64"}
	r.join(n3)
	for i, node := range nodes {
		r.label(node, "ingress: 'yes'")
		r.addPod(fmt.Sprint("web-", i+1), node, "app=web")
		r.addHostPod(node)
	}
	r.addPod(egressPod, "n1", "app=mail")
	r.addPod(userPod, "n2", "app=user")
	r.serve("client")
	r.serve("router")
	r.createModes(preferN1)
	return r
}

// transferTime is how long an old holder may still serve.
const transferTime = 5 * time.Second

func (r *run) moveToN1() {
	r.t.Helper()
	var moved []netip.Addr
	for _, m := range r.modes {
		for _, vip := range m.addresses {
			holder, err := r.Holder(r.ctx, vip, "")
			if r.must(err); holder != "n1" {
				r.must(r.MoveTo(r.ctx, vip, "n1"))
				moved = append(moved, vip)
			}
		}
	}
	for _, vip := range moved {
		r.until(func() error {
			holder, err := r.Holder(r.ctx, vip, "")
			if err == nil && holder != "n1" {
				err = fmt.Errorf("VIP %s is held by %s, not by n1", vip, holder)
			}
			return err
		})
		r.must(r.MoveTo(r.ctx, vip, ""))
	}
	if len(moved) > 0 {
		r.t.Logf("moved %d VIPs to n1", len(moved))
		time.Sleep(transferTime)
	}
}

// awaitMove waits until the VIPs have left n1. The VIPs with egress stay, because only n1 has their pod.
func (r *run) awaitMove() {
	r.t.Helper()
	for _, m := range r.modes {
		for _, vip := range m.addresses {
			if !m.egress {
				_, err := r.Holder(r.ctx, vip, "n1")
				r.must(err)
			}
		}
	}
	time.Sleep(transferTime)
}

// replaceHolder slows etcd down, which prolongs the time in which the next speaker has not joined the election.
func replaceHolder(r *run) {
	r.fault(cluster.StopSpeaker, "n1")
	r.check("the holder has no speaker")
	r.fault(cluster.StartSpeaker, "n1")
	r.fault(cluster.SlowStore, "")
	time.Sleep(5 * time.Second)
	r.fault(cluster.QuickStore, "")
	r.awaitSpeaker("n1")
	r.check("its next speaker has started while etcd was slow")
}

// replaceTogether starts the holder's speaker while no running speaker remembers the tunnels of the other nodes.
func replaceTogether(r *run) {
	for _, node := range []string{"n3", "n2", "n1"} {
		r.fault(cluster.StopSpeaker, node)
	}
	r.startSpeakers("n1")
	r.check("only the holder has a speaker again")
	r.startSpeakers("n2", "n3")
	r.check("all speakers are back")
}

func cordonHolder(r *run) {
	r.must(r.Cordon(r.ctx, "n1", true))
	time.Sleep(transferTime)
	r.checkUntil("the holder is cordoned", recovered(), holderCordoned...)
	r.must(r.Cordon(r.ctx, "n1", false))
}

func labelHolder(r *run) {
	r.must(r.SetMaintenance(r.ctx, "n1", true))
	r.awaitMove()
	r.checkUntil("the VIPs have moved", recovered(), plannedMove...)
	r.must(r.SetMaintenance(r.ctx, "n1", false))
}

// killHolder starts the next speaker as soon as all VIPs have left. The UDP flows of the pod with egress get no answer until then,
// so a fixed wait would use up their timeout on a slow machine.
func killHolder(r *run) {
	r.fault(cluster.KillSpeaker, "n1")
	var vips []netip.Addr
	for _, m := range r.modes {
		vips = append(vips, m.addresses...)
	}
	for _, vip := range vips {
		_, err := r.Holder(r.ctx, vip, "n1")
		r.must(err)
	}
	r.until(func() error {
		bound := r.shell("n1", "ip -o address show dev eth0")
		if i := slices.IndexFunc(vips, func(vip netip.Addr) bool { return scenario.ContainsAddress(bound, vip) }); i >= 0 {
			time.Sleep(200 * time.Millisecond)
			return fmt.Errorf("n1 still has the VIP %s", vips[i])
		}
		return nil
	})

	r.startSpeakers("n1")
	r.checkUntil("standbys have taken over", recovered(), takeover...)
}

// changeSelector is a blue-green release: the old pods leave their Services, and keep running.
func changeSelector(r *run) {
	r.addPod("green", "n1", "app=green")
	for _, m := range r.modes {
		if m.selector == "" {
			r.patchService(m, "selector: {app: green}")
		}
	}
	r.checkUntil("the selector changes", unused("web-1", "web-2", "web-3"), podsChange...)
	r.check("the old pods drain", flowsLeave)
	for _, m := range r.modes {
		if m.selector == "" {
			r.patchService(m, "selector: {app: web}")
		}
	}
	r.checkUntil("the selector changes back", unused("green"), podsChange...)

	const ports = "ports: [{name: tcp, port: 9000, targetPort: %d}, {name: udp, port: 9000, protocol: UDP, targetPort: 9000}]"
	for _, port := range []int{rangePort, serverPort} {
		r.patchService(r.mode("masquerade"), fmt.Sprintf(ports, port))
		r.patchService(r.mode("transparent"), fmt.Sprintf(ports, port))
		r.check(fmt.Sprint("the target port becomes ", port), podsChange...)
	}
	r.closeAll()
	r.removePods("green")
}

// rollUnderLoad opens many Transparent connections while pods on other nodes terminate, and then lets one of two pods of n3 exit.
// The holder resets the connections that it has assigned to this pod, even if n3 has given them to the other one.
func rollUnderLoad(r *run) {
	// The hash tables of the two nodes never agree entirely, which resets about 1 of these connections. It would be about 28 if
	// n3 hashed without the terminating pods.
	const connections, tolerated = 1000, 8
	r.closeAll()
	r.addPod("next-1", "n1", "app=web")
	r.addPod("next-2", "n2", "app=web")
	r.addPod("next-3", "n3", "app=web")
	m := r.mode("transparent")
	short := row{mode: m, host: r.outside}
	short.target = traffic.Target{Name: "short connections", Address: netip.AddrPortFrom(m.addresses[0], serverPort), NewEvery: time.Second / 20}
	long := short
	long.target = traffic.Target{Name: "long connections", Address: short.target.Address, Idle: connections}
	r.rows = []row{short}
	r.open(short)
	r.checkUntil("each node gets a second pod", used("next-1", "next-2", "next-3"))
	r.must(r.TerminatePod(r.ctx, "next-1"))
	r.must(r.TerminatePod(r.ctx, "next-2"))
	r.checkUntil("two of them terminate", unused("next-1", "next-2"))
	r.closeAll()
	r.rows = []row{long}
	r.judge("clients connect", r.open(long), nil)
	r.must(r.DeletePod(r.ctx, "next-3"))
	time.Sleep(observation)
	r.check("the third exits", podStops.to("next-3"), neighborStops.to("web-3").atMost(tolerated))
	r.closeAll()
	r.removePods("next-1", "next-2")
}

// cleanStandby follows "Clean a node" in the manual. The node's pod keeps running, and must stay reachable.
func cleanStandby(r *run) {
	r.must(r.SetMaintenance(r.ctx, "n3", true))
	r.check("a standby is in maintenance")
	r.setHostPodReady("n3", corev1.ConditionFalse)
	r.label("n3", "ingress: null")
	r.checkUntil("its DSR backends drain", unused("n3"), flowsLeave)
	r.deselect("n3")
	r.shell("n3", "$(dirname $(readlink -f $(command -v lab)))/fairlead-speaker cleanup")
	masqueraded := noTunnel.to("web-3")
	r.checkUntil("it is deselected and cleaned", recovered(masqueraded), masqueraded, tunnelsEnd.to("web-3", ""), dsrEnds.to("n3"))
	r.reselect("n3")
	r.must(r.SetMaintenance(r.ctx, "n3", false))
	r.setHostPodReady("n3", corev1.ConditionTrue)
	r.label("n3", "ingress: 'yes'")
	r.checkUntil("it has a speaker again", used("n3"), masqueraded)
}

// retireStandby follows "Retire a node" in the manual, and then adds the node again.
func retireStandby(r *run) {
	r.must(r.Cordon(r.ctx, "n3", true))
	r.must(r.TerminatePod(r.ctx, "web-3"))
	r.setHostPodReady("n3", corev1.ConditionFalse)
	r.label("n3", "ingress: null")
	r.checkUntil("a standby is drained", unused("web-3", "n3"), podsChange...)
	r.must(r.SetPodReady(r.ctx, "web-3", false))
	r.awaitKubeProxy("web-3")
	r.must(r.DeletePod(r.ctx, "web-3"))
	r.deleteHostPod("n3")
	r.check("its pods exit", with(podsChange, podStops.to("web-3", "n3"))...)
	n3 := r.retire("n3")
	r.check("it is switched off and deleted", nodePortEnds)
	r.join(n3, "web-1", "web-2")
	r.addPod("web-3", "n3", "app=web")
	r.addHostPod("n3")
	r.label("n3", "ingress: 'yes'")
	r.checkUntil("it joins and gets pods", used("web-3", "n3"), podsChange...)
}
