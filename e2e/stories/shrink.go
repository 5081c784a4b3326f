package stories

import (
	"fmt"
	"slices"
	"strings"

	"golang.org/x/tools/txtar"
)

// Shrink returns a story that breaks the same promise, and from which no node, setting or event can be taken.
func Shrink(story Story, verdict Verdict, play func(Story) Verdict) (Story, Verdict) {
	for shrunk := true; shrunk; {
		shrunk = false
		for i := 0; i < len(story.simplerVariants()); {
			smaller := story.simplerVariants()[i]
			if next := play(smaller); next.Promise == verdict.Promise {
				story, verdict, shrunk = smaller, next, true
			} else {
				i++
			}
		}
	}
	return story, verdict
}

// simplerVariants returns the valid stories that are one step simpler.
func (s Story) simplerVariants() (all []Story) {
	try := func(change func(*Story)) {
		other := Story{s.Site, slices.Clone(s.Events)}
		change(&other)
		if other.validate() == nil && other.String() != s.String() {
			all = append(all, other)
		}
	}
	for _, name := range s.services() {
		try(func(o *Story) { o.Events = slices.DeleteFunc(o.Events, func(e Event) bool { return e.Target == name }) })
	}
	try(func(o *Story) { o.Events = slices.DeleteFunc(o.Events, func(e Event) bool { return e.Kind == "set" }) })
	for i, e := range slices.Backward(s.Events) {
		try(func(o *Story) { o.Events = slices.Delete(o.Events, i, i+1) })
		if nodes := e.podNodes(); len(nodes) > 1 {
			try(func(o *Story) { o.Events[i].Detail = strings.Join(nodes[1:], " ") })
			try(func(o *Story) { o.Events[i].Detail = strings.Join(nodes[:len(nodes)-1], " ") })
		}
	}
	try(func(o *Story) { o.Site.ControlPlanes = 0 })
	try(func(o *Story) { o.Site.Switch = "" })
	try(func(o *Story) { o.Site.Networks = 1 })
	try(func(o *Story) { o.Site.Announce = "LAN" })
	try(func(o *Story) { o.Site.Families = "ipv4" })
	try(func(o *Story) { o.Site.Candidates = 16 })
	for _, node := range slices.Backward(s.Site.NodeNames()) {
		try(func(o *Story) { o.removeNode(node) })
	}
	return all
}

// removeNode gives the last node the name of another, unless an event names that one.
func (s *Story) removeNode(node string) {
	last := fmt.Sprint("n", s.Site.Nodes)
	if slices.ContainsFunc(s.Events, func(e Event) bool { return e.Target == node || slices.Contains(e.podNodes(), node) }) {
		return
	}
	s.Site.Nodes--
	for i := range s.Events {
		if e := &s.Events[i]; e.Kind != "set" {
			e.Target = strings.ReplaceAll(e.Target, last, node)
			e.Detail = strings.ReplaceAll(e.Detail, last, node)
		}
	}
}

// Report returns a failed story as a .txtar file.
func Report(story Story, verdict Verdict) string {
	return string(txtar.Format(&txtar.Archive{
		Comment: fmt.Appendf(nil, "# Broken promise %q: %s\n%v", verdict.Promise, verdict.Details, story),
		Files:   []txtar.File{{Name: "diary", Data: []byte(strings.Join(verdict.Log, "\n"))}},
	}))
}
