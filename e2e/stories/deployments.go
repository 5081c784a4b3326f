package stories

import (
	"fmt"
	"slices"
	"time"
)

// podStep is how long a pod takes to become ready, and half the time for which it terminates.
const podStep = 2 * second

// deploymentSimulator play the Deployments, the scheduler and kubectl drain.
type deploymentSimulator struct {
	pods          []*replica
	startedEvents map[Event]bool
	podCount      int
}

// replica is a pod with its future.
type replica struct {
	Pod
	stateSince        time.Duration
	started, outdated bool
	neverReady        bool // it has not been ready yet
}

func (d *deploymentSimulator) add(service, node string) {
	d.podCount++
	d.pods = append(d.pods, &replica{Pod: Pod{Name: fmt.Sprint(service, "-", d.podCount), Service: service, Node: node}, neverReady: true})
}

// startEvent adds the pods that an event asks for, and marks those that they replace.
func (d *deploymentSimulator) startEvent(e Event, w *world) {
	nodes := w.members
	for _, r := range d.pods {
		if e.Kind == "roll" && r.Service == e.Target {
			r.outdated = true
		}
		if e.Kind == "drain" && r.Node == e.Target && !r.outdated && len(nodes) > 1 {
			r.outdated = true
			d.add(r.Service, nodes[(slices.Index(nodes, r.Node)+1)%len(nodes)])
		}
	}
	for _, node := range e.podNodes() {
		d.add(e.Target, node)
	}
}

// reschedule replaces the pods of removed nodes.
func (d *deploymentSimulator) reschedule(members []string) {
	isLost := func(r *replica) bool { return !slices.Contains(members, r.Node) }
	for _, r := range d.pods {
		if isLost(r) && !r.outdated {
			d.add(r.Service, members[0])
		}
	}
	d.pods = slices.DeleteFunc(d.pods, isLost)
}

// advance returns the pods that should run now. A pod changes only while its kubelet reaches the API server, and an
// outdated pod terminates when a new one is ready.
func (d *deploymentSimulator) advance(events []Event, w *world) (pods []Pod) {
	unready, replaced := map[string]bool{}, map[string]bool{}
	for _, e := range events {
		unready[e.Target] = unready[e.Target] || e.Kind == "unready"
		if !d.startedEvents[e] {
			d.startedEvents[e] = true
			d.startEvent(e, w)
		}
	}
	d.reschedule(w.members)
	for _, r := range d.pods {
		replaced[r.Service] = replaced[r.Service] || !r.outdated && !r.neverReady
	}
	d.pods = slices.DeleteFunc(d.pods, func(r *replica) bool {
		return w.faults.HasKubelet(r.Node) && !r.advance(w.now, unready[r.Service], replaced[r.Service])
	})
	for _, r := range d.pods {
		if r.started {
			pods = append(pods, r.Pod)
		}
	}
	return pods
}

// advance reports whether the pod still exists.
func (r *replica) advance(now time.Duration, unready, replaced bool) bool {
	switch {
	case !r.started:
		r.started, r.stateSince = true, now
	case r.Terminating:
		return now < r.stateSince+2*podStep
	case r.outdated && replaced:
		r.Terminating, r.stateSince = true, now
	case now >= r.stateSince+podStep:
		r.neverReady = false
	}
	r.Unready = r.neverReady || unready
	return true
}
