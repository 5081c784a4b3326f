package stories

import (
	"slices"
	"time"
)

// setMembers lets nodes join, and removes those whose event remove has ended. Both need the API server.
func (d *runner) setMembers(events []Event) {
	for _, e := range events {
		if e.Kind == "join" && d.nodes[e.Target] == nil {
			d.join(e.Target)
		}
	}
	for _, node := range slices.Clone(d.members) {
		if d.isOffForGood(node, events) {
			d.remove(node)
		}
	}
}

// isOffForGood reports whether a node is off for good.
func (d *runner) isOffForGood(node string, events []Event) bool {
	return d.leavingNodes[node] && !slices.ContainsFunc(events, func(e Event) bool { return e.Kind == "remove" && e.Target == node })
}

// eventsOfMembers leaves out the events of nodes outside the cluster, and keeps retired nodes off.
func (d *runner) eventsOfMembers(events []Event) []Event {
	events = slices.DeleteFunc(events, func(e Event) bool {
		return isNode(e.Target) && e.Kind != "join" && !slices.Contains(d.members, e.Target)
	})
	for _, node := range d.members {
		if d.isOffForGood(node, events) {
			events = append(events, Event{Kind: "poweroff", Target: node}, Event{Kind: "cordon", Target: node})
		}
	}
	return events
}

func (d *runner) markLeavingNodes(events []Event) {
	for _, e := range events {
		if e.Kind == "remove" {
			d.leavingNodes[e.Target] = true
		}
	}
}

func (d *runner) join(node string) {
	err := d.stage.Join(node)
	d.logChange("%s joins, error %v", node, err)
	if err == nil {
		d.addMember(node)
		d.membersChanged(speakerStartTime)
	}
}

func (d *runner) remove(node string) {
	err := d.stage.Remove(node)
	d.logChange("%s is removed, error %v", node, err)
	if err == nil {
		d.members = slices.DeleteFunc(d.members, func(member string) bool { return member == node })
		delete(d.objects, node)
		d.membersChanged(0)
	}
}

// speakerStartTime is how long a new node needs to become a working DSR backend.
const speakerStartTime = second

// membersChanged allows an outage only for Services that use DSR toward nodes.
func (j *judge) membersChanged(dsrOutage time.Duration) {
	for _, name := range j.services {
		var outage time.Duration
		if s := j.serviceView(name); s.usesDSR() && s.hasSetting("backend", "backends.kind", "Nodes") {
			outage = dsrOutage
		}
		j.recordEdit(name, outage, true)
	}
}
