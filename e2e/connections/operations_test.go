package connections

import (
	"errors"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// This file has the operations that are the same for Layer 2 and BGP.

const (
	// outage is longer than the Leases of speakers last.
	outage = 8 * time.Second
	// healthCheck suits a busy machine.
	healthCheck = "healthCheck: {type: TCP, intervalSeconds: 5}"
	// sourceRanges allows all clients of the lab.
	sourceRanges = "loadBalancerSourceRanges: [10.0.0.0/8, 'fd00::/8']"
	// preferN1 makes n1 the first holder or announcer.
	preferN1 = "preferredNodes: [{weight: 1, nodeSelector: {matchLabels: {kubernetes.io/hostname: n1}}}]"
)

// restartSpeaker returns an operation that stops a speaker by a fault, and starts the next one.
func restartSpeaker(stop cluster.FaultKind, node string, exceptions ...exception) func(*run) {
	return func(r *run) {
		r.fault(stop, node)
		r.check(node+" has no speaker", exceptions...)
		r.startSpeakers(node)
		r.restore()
		r.checkUntil("the next speaker of "+node+" runs", recovered(), exceptions...)
	}
}

// withBusyLoops returns an operation that plays others while the lab's processors are busy, so that writes to the kernel are slow.
func withBusyLoops(operations ...func(*run)) func(*run) {
	return func(r *run) {
		const start = "for i in $(seq $((3 * $(nproc)))); do timeout 600 sh -c 'while :; do :; done' >/dev/null 2>&1 & echo $!; done"
		loops := strings.Join(strings.Fields(r.shell("router", start)), " ")
		defer r.shell("router", "kill "+loops)
		for i, play := range operations {
			if i > 0 {
				r.reconnect()
			}
			play(r)
		}
	}
}

func loseControlPlane(r *run) {
	r.fault(cluster.KillController, "")
	r.check("the leading controller is killed")
	r.fault(cluster.StartController, "")
	r.fault(cluster.APIDown, "")
	time.Sleep(outage)
	r.check("the API server is down")
	r.fault(cluster.APIUp, "")
	r.awaitRenewal("n1")
	r.checkUntil("the API server is back", recovered())
}

// awaitRenewal waits until the speaker of a node renews its heartbeat.
func (r *run) awaitRenewal(node string) {
	r.t.Helper()
	since := time.Now()
	r.until(func() error {
		time.Sleep(200 * time.Millisecond)
		lease, err := r.Heartbeat(r.ctx, node)
		if err == nil && (lease.Spec.RenewTime == nil || lease.Spec.RenewTime.Time.Before(since)) {
			err = fmt.Errorf("the speaker of %s has not renewed its heartbeat", node)
		}
		return err
	})
}

// restartKubeProxy waits for the usual value of expire_nodest_conn, which is 1 for some seconds after each change.
func restartKubeProxy(r *run) {
	r.checkUntil("nothing changes", func(outcome) error {
		if r.shell("n1", "cat /proc/sys/net/ipv4/vs/expire_nodest_conn") != "0" {
			return errors.New("expire_nodest_conn is still 1 on n1")
		}
		return nil
	})
	r.fault(cluster.RestartKubeProxy, "n1")
	r.checkUntil("kube-proxy of n1 has restarted", recovered(), kubeProxyRestarts...)
}

// editObjects changes what does not concern the open connections.
func editObjects(r *run) {
	const ports = "{name: tcp, port: 9000}, {name: udp, port: 9000, protocol: UDP}"
	r.kubectl("-n", "fairlead-system", "rollout", "restart", "daemonset/fairlead-relay")
	r.kubectl("label", "services", "--all", "--overwrite", "team=a")
	for _, name := range []string{"masquerade", "transparent", "local"} {
		r.patchService(r.mode(name), "ports: [{name: more, port: 8080}, "+ports+"]")
	}
	r.check("the relay is replaced, and Services get a label and a port")
	for _, m := range r.modes {
		r.patchService(m, sourceRanges)
		if m.forwarding != serviceProxy {
			r.patchPool(m, healthCheck)
		}
	}
	r.checkUntil("they get source ranges and a health check", recovered())
	for _, name := range []string{"masquerade", "transparent", "local"} {
		r.patchService(r.mode(name), "ports: ["+ports+"]")
	}
	for _, m := range r.modes {
		if m.service != sourceRanges {
			r.patchService(m, "loadBalancerSourceRanges: null")
		}
		if m.pool != healthCheck {
			r.patchPool(m, "healthCheck: null")
		}
	}
	r.checkUntil("the edits are undone", recovered())
}

// failProbes makes the backends of n3 drain. Their servers keep running.
func failProbes(r *run) {
	r.must(r.SetPodReady(r.ctx, "web-3", false))
	r.setHostPodReady("n3", corev1.ConditionFalse)
	r.label("n3", "ingress: null")
	r.checkUntil("the pods of n3 are not ready, and n3 leaves the selector of Nodes", unused("web-3", "n3"), podsChange...)
	r.check("they drain", flowsLeave)
	r.must(r.SetPodReady(r.ctx, "web-3", true))
	r.setHostPodReady("n3", corev1.ConditionTrue)
	r.label("n3", "ingress: 'yes'")
	r.checkUntil("they are back", used("web-3", "n3"), podsChange...)
}

// rollPod replaces web-2 by a pod on the same node, and back.
func rollPod(r *run) {
	r.addPod("next-2", "n2", "app=web,edge=yes")
	r.checkUntil("n2 gets a second pod", used("next-2"), podsChange...)
	r.must(r.TerminatePod(r.ctx, "web-2"))
	r.checkUntil("the first pod terminates", unused("web-2"), podsChange...)
	r.must(r.SetPodReady(r.ctx, "web-2", false))
	r.awaitKubeProxy("web-2")
	r.check("it fails its readiness probe", podsChange...)
	r.must(r.DeletePod(r.ctx, "web-2"))
	r.check("it exits", with(podsChange, podStops.to("web-2"), neighborStops.to("next-2").atMost(3))...)

	r.closeAll()
	r.addPod("web-2", "n2", "app=web,edge=yes")
	r.removePods("next-2")
}
