package stories

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/dynamic"
)

// clusterSnapshot is the state of a cluster at rest, as lines.
type clusterSnapshot struct {
	holders, state, versions []string
	// statusHolders has the node in the status of each VIP, and leases the names of all Leases.
	statusHolders map[netip.Addr]string
	leases        []string
}

// checkRecovery wants the cluster to be at rest, as it would be after a fresh start, and empty without its Services.
func (d *runner) checkRecovery(story Story, lasting []Event) {
	for d.verdict.Promise == "" && d.isRecovering() {
		d.playSteps(lasting, second)
	}
	d.awaitOldHolders(lasting)
	if d.verdict.Promise != "" {
		return
	}
	counted := d.verdict.Requests
	d.verdict.Requests, d.oneCause = NewTally(), false
	defer func() { d.verdict.Requests = counted }() // the restart below is no part of the story
	recovered := d.snapshot()
	d.checkHolders(recovered)
	d.playSteps(lasting, 3*second)
	if written := missingLines(d.snapshot().versions, recovered.versions); written != nil {
		d.reportViolation("recovers", "objects are written at rest: %v", written)
	}
	restart := Story{Site: Site{Nodes: len(d.nodes)}, Events: []Event{
		{For: 2 * second, Kind: "restart", Target: "all"},
		{At: second, For: second / 2, Kind: "damage-ipvs", Target: "all"},
		{At: second, For: second / 2, Kind: "damage-nft", Target: "all"},
	}}
	d.playSteps(append(restart.steps(), lasting...), 2*second)
	d.playUntilStable(lasting)
	if d.mayHaveInactiveSpeakers() {
		d.playSteps(lasting, 5*second) // a new speaker rests only after ten seconds
	}
	fresh := d.snapshot()
	extra := recovered.withoutDrains(missingLines(recovered.state, fresh.state))
	lacking := fresh.withoutDrains(recovered.withoutDrains(missingLines(fresh.state, recovered.state)))
	if slices.Equal(recovered.holders, fresh.holders) && len(extra)+len(lacking) > 0 {
		d.reportViolation("recovers", "unlike after a fresh start, the cluster had %q, and lacked %q", extra, lacking)
	}
	d.checkRemovedNodes(lasting)
	epilogue, length := story.epilogue()
	d.playSteps(append(epilogue, lasting...), length)
	d.checkRemoval(lasting)
}

var handoverLine = regexp.MustCompile(`\b(kept|predecessors)[46]\b`)

// awaitOldHolders waits until the old holders of VIPs have finished their connections, and have flushed the rest.
func (d *runner) awaitOldHolders(lasting []Event) {
	const handoverTime, flushTime = 5 * time.Minute, 5 * second
	takesPart := func(node string) bool { return slices.ContainsFunc(d.stage.Kernel(node), handoverLine.MatchString) }
	counted := d.verdict.Requests
	d.verdict.Requests = NewTally()
	defer func() { d.verdict.Requests = counted }()
	for end := d.now + handoverTime + 2*recoveryTime; d.verdict.Promise == "" && slices.ContainsFunc(d.members, takesPart); {
		if d.now > end {
			d.reportViolation("recovers", "a handover has not ended after five minutes")
		}
		if d.playSteps(lasting, second); !slices.ContainsFunc(d.members, takesPart) {
			d.playSteps(lasting, flushTime)
		}
	}
}

// checkHolders wants each VIP on one node, which its status names.
func (d *runner) checkHolders(atRest clusterSnapshot) {
	for addr, holders := range d.stage.Link().Holders {
		if named := atRest.statusHolders[addr]; !slices.Equal(holders, []string{named}) {
			d.reportViolation("recovers", "%v is on %v, and its status names %q", addr, holders, named)
		}
	}
}

// checkRemovedNodes wants the Leases of removed nodes to go within a minute.
func (d *runner) checkRemovedNodes(lasting []Event) {
	end := d.now + time.Minute + d.slack
	for node := range d.leavingNodes {
		isLeft := func(lease string) bool { return strings.HasSuffix(lease, "-"+node) }
		for d.verdict.Promise == "" && slices.ContainsFunc(d.snapshot().leases, isLeft) {
			d.playSteps(lasting, second)
			if d.now > end {
				d.reportViolation("recovers", "the removed node %s has left a Lease", node)
			}
		}
	}
}

// isRecovering reports whether the manual gives a health check, a router, an address conflict or the next controller
// more than ten seconds.
func (d *runner) isRecovering() bool {
	for _, f := range []Fault{noAPI, {"kill-controller", Cluster}} {
		if at, ended := d.endedAt[f]; ended && d.now < at+controllerTime+d.slack {
			return true
		}
	}
	if at, ended := d.conflictEnded(); ended && d.now < at+conflictTime+controllerTime {
		return true
	}
	return slices.ContainsFunc(d.services, func(name string) bool {
		end := d.changedAt + d.serviceView(name).addDetectionTimes(recoveryTime)
		if meta.FindStatusCondition(d.storedServices[name].Status.Conditions, "fairlead.dev/Reachable") != nil {
			end += controllerTime + d.slack // it follows the VIPs only when they have been stable for ten seconds
		}
		// IPVS drains the connections of an earlier forwarding. A speaker may read the edit only when its fault ends.
		if d.serviceView(name).forwarding() == "ServiceProxy" && d.drainsUntil[name] > 0 {
			end = max(end, d.drainsUntil[name], d.changedAt+editTime+drainTime)
		}
		return d.isChanging(name) || d.now < end
	})
}

func (d *runner) checkRemoval(lasting []Event) {
	events := slices.Clone(lasting)
	var addresses []string
	for _, name := range d.services {
		events = append(events, Event{Kind: "delete", Target: name})
		for _, addr := range d.addressesOf(name) {
			addresses = append(addresses, addr.String())
		}
	}
	isLeft := func(line string) bool {
		return isNode(line) && slices.ContainsFunc(addresses, func(addr string) bool { return strings.Contains(line, addr) })
	}
	for end := d.now + recoveryTime + d.slack; d.verdict.Promise == ""; {
		d.playSteps(events, second)
		state := d.snapshot().state
		i := slices.IndexFunc(state, isLeft)
		if i < 0 {
			return
		}
		if d.now > end {
			d.reportViolation("recovers", "a deleted Service has left %q", state[i])
		}
	}
}

func (d *runner) snapshot() (s clusterSnapshot) {
	s.statusHolders = map[netip.Addr]string{}
	for _, node := range d.members {
		for _, line := range d.stage.Kernel(node) {
			if !strings.HasPrefix(line, "untracked") { // the shortcut past conntrack begins later, and changes no result
				s.state = append(s.state, node+": "+line)
			}
		}
	}
	a := d.writer
	for _, resource := range []dynamic.ResourceInterface{
		a.resource("", "v1", "services"), a.resource("fairlead.dev", "v1alpha1", "vips"), a.resource("fairlead.dev", "v1alpha1", "vippools"),
		a.resource("fairlead.dev", "v1alpha1", "bgppeers"), a.resource("coordination.k8s.io", "v1", "leases"),
	} {
		list, err := resource.List(d.ctx, metav1.ListOptions{})
		if err != nil {
			d.reportViolation("stage", "%v", err)
			return s
		}
		for _, o := range list.Items {
			s.add(o)
		}
	}
	return s
}

func (s *clusterSnapshot) add(o unstructured.Unstructured) {
	name, lease := o.GetKind()+" "+o.GetName(), o.GetLabels()["fairlead.dev/lease"]
	if lease != "" {
		s.leases = append(s.leases, o.GetName())
	}
	if lease == "roster" {
		s.holders = append(s.holders, o.GetAnnotations()["fairlead.dev/roster"])
	}
	if o.GetKind() == "Lease" && lease != "holder" {
		return
	}
	s.versions = append(s.versions, fmt.Sprint(name, " ", o.GetResourceVersion(), " ", o.Object["status"]))
	if holder, _, _ := unstructured.NestedString(o.Object, "spec", "holderIdentity"); holder != "" {
		node, _, _ := strings.Cut(holder, "/")
		s.holders = append(s.holders, node)
	} else if o.GetKind() == "Lease" {
		return // it means the same as no Lease
	}
	status, _ := o.Object["status"].(map[string]any)
	node, _ := status["node"].(string)
	if address, found, _ := unstructured.NestedString(o.Object, "spec", "address"); found {
		s.statusHolders[netip.MustParseAddr(address)] = node
	}
	s.state = append(s.state, fmt.Sprint(name, " ", node, " ", status["backends"], " ", status["sessions"]))
	conditions, _ := status["conditions"].([]any)
	for _, entry := range conditions {
		c, _ := entry.(map[string]any)
		if c["type"] == "Served" && c["status"] == "True" {
			continue // it means the same as no condition
		}
		s.state = append(s.state, fmt.Sprint(name, " ", c["type"], "=", c["status"], " ", c["reason"]))
	}
}

// missingLines returns the lines that another list lacks.
func missingLines(lines, other []string) (found []string) {
	for _, line := range lines {
		if !slices.Contains(other, line) {
			found = append(found, line)
		}
	}
	return found
}

var draining = regexp.MustCompile(`^(n\d+): .* -r .* -w 0`)

// withoutDrains leaves out the nodes on which a former backend still drains. A fresh start cannot know of it.
func (s *clusterSnapshot) withoutDrains(lines []string) []string {
	drains := map[string]bool{}
	for _, line := range s.state {
		if match := draining.FindStringSubmatch(line); match != nil {
			drains[match[1]] = true
		}
	}
	return slices.DeleteFunc(lines, func(line string) bool {
		node, _, _ := strings.Cut(line, ":")
		return drains[node] && (draining.MatchString(line) || !strings.Contains(line, " -r "))
	})
}
