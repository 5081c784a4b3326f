package stories

import "slices"

// setMembers lets nodes join, and removes those whose event remove has ended. Both need the API server.
func (d *director) setMembers(events []Event) {
	for _, e := range events {
		if e.Kind == "join" && d.nodes[e.Target] == nil {
			d.join(e.Target)
		}
	}
	for _, node := range slices.Clone(d.members) {
		if d.isRetired(node, events) {
			d.remove(node)
		}
	}
}

// isRetired reports whether a node is off for good.
func (d *director) isRetired(node string, events []Event) bool {
	return d.leaving[node] && !slices.ContainsFunc(events, func(e Event) bool { return e.Kind == "remove" && e.Target == node })
}

// eventsOfMembers leaves out the events of nodes outside the cluster, and keeps retired nodes off.
func (d *director) eventsOfMembers(events []Event) []Event {
	events = slices.DeleteFunc(events, func(e Event) bool {
		return isNode(e.Target) && e.Kind != "join" && !slices.Contains(d.members, e.Target)
	})
	for _, node := range d.members {
		if d.isRetired(node, events) {
			events = append(events, Event{Kind: "poweroff", Target: node}, Event{Kind: "cordon", Target: node})
		}
	}
	return events
}

func (d *director) noteLeaving(events []Event) {
	for _, e := range events {
		if e.Kind == "remove" {
			d.leaving[e.Target] = true
		}
	}
}

func (d *director) join(node string) {
	err := d.stage.Join(node)
	d.record("%s joins, error %v", node, err)
	if err == nil {
		d.addMember(node)
		d.membersChanged()
	}
}

func (d *director) remove(node string) {
	err := d.stage.Remove(node)
	d.record("%s is removed, error %v", node, err)
	if err == nil {
		d.members = slices.DeleteFunc(d.members, func(member string) bool { return member == node })
		delete(d.objects, node)
		d.membersChanged()
	}
}

func (j *judge) membersChanged() {
	for _, name := range j.services {
		j.edited(name, 0, true)
	}
}
