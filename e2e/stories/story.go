// Package stories draws random stories of a cluster from a seed, plays them on a stage, judges what the client sees, and
// shrinks those that fail. It imports no code of the product. README.md describes the language and the promises.
package stories

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/tools/txtar"
)

// Site is the hardware of a story, and how Fairlead is installed there.
type Site struct {
	Nodes int
	// ControlPlanes counts the first nodes, which have an API server and a member of etcd. With 0 these run elsewhere.
	ControlPlanes int
	// Networks is 2 if VIPs and the routes to pods have a data network of their own.
	Networks int
	// Announce is LAN or BGP, and Families is ipv4, ipv6 or dual.
	Announce, Families string
	// Candidates is the speakers' flag. Further speakers rest.
	Candidates int
	// Switch is a habit of the switches, or empty.
	Switch string
}

const siteFormat = "site nodes=%d control-planes=%d networks=%d announce=%s families=%s candidates=%d"

// NodeNames returns n1, n2 and so on.
func (s Site) NodeNames() []string { return nodeNames(s.Nodes) }

func nodeNames(count int) (names []string) {
	for i := range count {
		names = append(names, "n"+strconv.Itoa(i+1))
	}
	return names
}

// BGP reports whether the client is behind a router that learns the VIPs by BGP.
func (s Site) BGP() bool { return s.Announce == "BGP" }

func (s Site) hasDataNetwork() bool { return s.Networks == 2 }
func (s Site) isSmall() bool        { return s.Nodes <= 3 }
func (s Site) hasSpareWorker() bool { return len(s.spareWorkers()) > 0 }

// spareWorkers returns the nodes that can be removed. The first node and the control plane stay.
func (s Site) spareWorkers() []string { return s.NodeNames()[max(s.ControlPlanes, 1):] }

// Event is a line of a story. Without times it holds from the beginning to the end.
type Event struct {
	At, For time.Duration
	// Target is a node, all, a Service, pool, peer or cluster. Detail is the rest of the line.
	Kind, Target, Detail string
}

func (e Event) String() string {
	text := strings.TrimSpace(e.Kind + " " + e.Target + " " + e.Detail)
	if e.For == 0 {
		return text
	}
	return fmt.Sprintf("at %v for %v %s", e.At, e.For, text)
}

func (e Event) isCause() bool { return e.For > 0 }

// podNodes returns the nodes on which the event starts pods.
func (e Event) podNodes() []string {
	if eventKinds[e.Kind].scope != ofService {
		return nil
	}
	return strings.Fields(e.Detail)
}

// Story is a site, and what happens there.
type Story struct {
	Site   Site
	Events []Event
}

// String returns the text that Parse reads.
func (s Story) String() string {
	site := s.Site
	text := fmt.Sprintf(siteFormat, site.Nodes, site.ControlPlanes, site.Networks, site.Announce, site.Families, site.Candidates)
	if site.Switch != "" {
		text += " switch=" + site.Switch
	}
	text += "\n"
	for _, e := range s.Events {
		text += e.String() + "\n"
	}
	return text
}

// Parse reads a .txtar file. Lines that begin with # and all sections are remarks.
func Parse(text []byte) (s Story, err error) {
	for line := range strings.Lines(string(txtar.Parse(text).Comment)) {
		line = strings.TrimSpace(line)
		switch site := &s.Site; {
		case line == "" || line[0] == '#':
		case site.Nodes == 0:
			_, err = fmt.Sscanf(line, siteFormat, &site.Nodes, &site.ControlPlanes, &site.Networks, &site.Announce, &site.Families,
				&site.Candidates)
			_, site.Switch, _ = strings.Cut(line, " switch=")
		default:
			err = s.parseEvent(strings.Fields(line))
		}
		if err != nil {
			return s, fmt.Errorf("line %q: %w: see e2e/stories/README.md", line, err)
		}
	}
	return s, s.validate()
}

func (s *Story) parseEvent(words []string) error {
	var e Event
	var errAt, errFor error
	if len(words) > 4 && words[0] == "at" {
		e.At, errAt = time.ParseDuration(words[1])
		e.For, errFor = time.ParseDuration(words[3])
		words = words[4:]
	}
	if len(words) < 2 {
		return errors.New("an event needs a kind and a target")
	}
	e.Kind, e.Target, e.Detail = words[0], words[1], strings.Join(words[2:], " ")
	s.Events = append(s.Events, e)
	return errors.Join(errAt, errFor)
}

// services returns the names of the Services.
func (s Story) services() (names []string) {
	for _, e := range s.Events {
		if e.Kind == "service" {
			names = append(names, e.Target)
		}
	}
	return names
}

// causes returns the events with times. What follows from one, such as the end of an API server with its node, is no further cause.
func (s Story) causes() []Event {
	return slices.DeleteFunc(slices.Clone(s.Events), func(e Event) bool { return !e.isCause() })
}

// HasOneCause reports whether at most one thing happens, in a site where every Service can be served.
func (s Story) HasOneCause() bool {
	return len(s.causes()) <= 1 && slices.Equal(s.servableServices(), s.services())
}

// validate returns an error if the story names something that its site lacks.
func (s Story) validate() error {
	nodes := s.Site.NodeNames()
	if len(s.services()) == 0 || s.Site.ControlPlanes > len(nodes) {
		return errors.New("a story needs a Service, and a node for each control plane")
	}
	if s.Site.Switch != "" && !slices.Contains(switchBehaviors, s.Site.Switch) {
		return fmt.Errorf("switch=%s: write one of %v", s.Site.Switch, switchBehaviors)
	}
	targets := slices.Concat(nodes, s.services(), []string{"all", "pool", "peer", Cluster})
	for _, e := range s.Events {
		k, known := eventKinds[e.Kind]
		if !known || !k.isPossibleIn(s.Site) || !slices.Contains(targets, e.Target) {
			return fmt.Errorf("%q: the site has no such event or target", e)
		}
		if e.Kind == "remove" && !slices.Contains(s.Site.spareWorkers(), e.Target) {
			return fmt.Errorf("%q: the first node and the control plane must stay", e)
		}
		for _, node := range e.podNodes() {
			if !slices.Contains(nodes, node) {
				return fmt.Errorf("%q: the site has no node %s", e, node)
			}
		}
	}
	return nil
}
