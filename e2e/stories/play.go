package stories

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// Verdict is the result of a story.
type Verdict struct {
	// Promise names the promise that was broken first, and How says what happened. Both are empty if all were kept.
	Promise, Details string
	// Log lists what the stage was told and what the client saw, with times.
	Log []string
	// Requests counts the client's requests while a fault lasted, by what the judge made of them.
	Requests Tally
	// Alarmed says that the condition of a Service has reported connections without an answer.
	Alarmed bool
}

// runner plays a story.
type runner struct {
	*judge
	ctx          context.Context
	writer       *objectWriter
	deployments  deploymentSimulator
	leavingNodes map[string]bool // nodes whose removal has begun
	startedAt    time.Time
	// pausedFor is the time that the stage took to do what it was told. The story waits meanwhile.
	pausedFor time.Duration
}

// Play plays a story until a promise is broken.
func Play(ctx context.Context, story Story, stage Stage) Verdict {
	d := &runner{
		judge: newJudge(story, stage), ctx: ctx, startedAt: time.Now(), deployments: deploymentSimulator{startedEvents: map[Event]bool{}},
		writer:       &objectWriter{story.Site, stage.Layout(), stage.API(), map[string]*unstructured.Unstructured{}},
		leavingNodes: map[string]bool{},
	}
	steps := story.steps()
	lasting := slices.DeleteFunc(slices.Clone(steps), Event.isCause)
	var end time.Duration
	for _, e := range steps {
		end = max(end, e.At+e.For)
	}
	d.playMigration(story, lasting)
	d.playUntilStable(lasting)
	d.checkServable(story.servableServices())
	d.oneCause = story.HasOneCause()
	d.playSteps(steps, end)
	d.playUntilStable(lasting)
	d.checkRecovery(story, lasting)
	return d.verdict
}

// playMigration plays the event of that name. Each Service must get the addresses that it had before.
func (d *runner) playMigration(story Story, lasting []Event) {
	steps, length := story.migrationSteps()
	if steps == nil {
		return
	}
	d.playSteps(slices.Concat(lasting, steps), length+2*d.slack)
	for _, name := range story.servableServices() {
		had, has := fmt.Sprint(d.writer.earlierAddressesOf(name)), fmt.Sprint(d.addressesOf(name))
		if had != has {
			d.reportViolation("bystanders", "Service %s had %s before the migration, and has %s", name, had, has)
		}
	}
	d.playSteps(lasting, second)
	clear(d.drainsUntil) // the Services now name their pool, which changes no backend
}

// playSteps lets some steps happen for a time.
func (d *runner) playSteps(steps []Event, length time.Duration) {
	start := time.Since(d.startedAt) - d.pausedFor
	for t := time.Duration(0); t < length && d.verdict.Promise == ""; t = time.Since(d.startedAt) - d.pausedFor - start {
		d.now = time.Since(d.startedAt)
		events := slices.DeleteFunc(slices.Clone(steps), func(e Event) bool { return !e.isActiveAt(t) })
		d.markLeavingNodes(events)
		events = d.eventsOfMembers(events)
		before := d.now
		d.setFaults(events)
		if d.apiWorks() && !d.faults.Has(Cluster, "api-down", "api-full") {
			d.setMembers(events)
			d.setObjects(objectsOf(d.site, d.members, events))
			d.setPods(d.deployments.advance(events, d.world))
		}
		d.pausedFor += d.now - before
		d.checkAll()
	}
}

// playUntilStable plays until nothing has changed for the time of a recovery, and all frontends answer that must. No excuse
// outlasts it.
func (d *runner) playUntilStable(steps []Event) {
	d.playSteps(steps, second)
	for end := d.now + 3*time.Minute; d.verdict.Promise == "" && (d.now < d.changedAt+recoveryTime+d.slack || d.now < d.lastAvoidableFailure+second); {
		d.playSteps(steps, second/2)
		if !d.apiWorks() {
			d.changedAt = d.now
		}
		if d.now > end {
			d.reportViolation("stage", "the cluster does not come to rest")
		}
	}
	for _, t := range d.frontendStates {
		t.mayFailUntil = 0
	}
	if d.verdict.Promise == "" {
		d.checkEgress()
	}
}

// logChange notes a change that the stage has just made.
func (d *runner) logChange(format string, args ...any) {
	d.now = time.Since(d.startedAt)
	d.changedAt = d.now
	d.logf(format, args...)
}

// timestamp returns the time as the logs of the programs show it.
func timestamp() string { return time.Now().Format("15:04:05.00") }

func (d *runner) setFaults(events []Event) {
	faults := Faults{}
	for _, e := range events {
		if eventKinds[e.Kind].isFault() {
			faults[Fault{e.Kind, e.Target}] = true
		}
	}
	before := maps.Clone(d.faults)
	delete(before, noAPI)
	if !maps.Equal(faults, before) {
		d.stage.SetFaults(before, maps.Clone(faults))
	}
	if !d.stage.APIWorks() {
		faults[noAPI] = true
	}
	if !maps.Equal(faults, d.faults) {
		d.logChange("faults %v", slices.Collect(maps.Keys(faults)))
		d.faultsChanged(faults)
	}
}

func (d *runner) setObjects(wanted map[string]objectSettings) {
	for _, name := range slices.Concat([]string{"peer", "pool", otherPool}, d.members, d.services) {
		before, after := d.objects[name], wanted[name]
		if maps.Equal(before, after) && (before == nil) == (after == nil) {
			continue
		}
		ctx, cancel := context.WithTimeout(d.ctx, 10*second)
		err := d.writer.write(ctx, name, before, after)
		cancel()
		d.logChange("object %s: exists %t, %v, error %v", name, after != nil, after, err)
		if apierrors.IsInvalid(err) {
			d.reportViolation("stage", "the API server refuses %s: %v", name, err)
		}
		d.objectChanged(name, before, after)
		if err != nil {
			return
		}
		d.objects[name] = after
	}
}

func (d *runner) setPods(pods []Pod) {
	if slices.Equal(pods, d.pods) {
		return
	}
	err := d.stage.SetPods(pods)
	d.logChange("pods %v, error %v", pods, err)
	if err == nil {
		d.podsChanged(pods)
	}
}
