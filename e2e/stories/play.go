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
	Promise, How string
	// Diary lists what the stage was told and what the client saw, with times.
	Diary []string
	// Requests counts the client's requests while a fault lasted, by what the judge made of them.
	Requests Tally
	// Alarmed says that the condition of a Service has reported connections without an answer.
	Alarmed bool
}

// director plays a story.
type director struct {
	*judge
	ctx         context.Context
	admin       *administrator
	deployments deployments
	leaving     map[string]bool // nodes whose removal has begun
	began       time.Time
	// paused is the time that the stage took to do what it was told. The story waits meanwhile.
	paused time.Duration
}

// Play plays a story until a promise is broken.
func Play(ctx context.Context, story Story, stage Stage) Verdict {
	d := &director{
		judge: newJudge(story, stage), ctx: ctx, began: time.Now(), deployments: deployments{begun: map[Event]bool{}},
		admin:   &administrator{story.Site, stage.Layout(), stage.API(), map[string]*unstructured.Unstructured{}},
		leaving: map[string]bool{},
	}
	steps := story.steps()
	lasting := slices.DeleteFunc(slices.Clone(steps), Event.isCause)
	var end time.Duration
	for _, e := range steps {
		end = max(end, e.At+e.For)
	}
	d.arrive(story, lasting)
	d.settle(lasting)
	d.checkServable(story.servable())
	d.oneCause = story.HasOneCause()
	d.play(steps, end)
	d.settle(lasting)
	d.checkRecovery(story, lasting)
	return d.verdict
}

// arrive plays the event of that name. Each Service must get the addresses that it had before.
func (d *director) arrive(story Story, lasting []Event) {
	steps, length := story.arrival()
	if steps == nil {
		return
	}
	d.play(slices.Concat(lasting, steps), length+2*d.slack)
	for _, name := range story.servable() {
		had, has := fmt.Sprint(d.admin.earlierAddressesOf(name)), fmt.Sprint(d.addressesOf(name))
		if had != has {
			d.broken("bystanders", "Service %s had %s before the migration, and has %s", name, had, has)
		}
	}
	d.play(lasting, second)
	clear(d.drainsUntil) // the Services now name their pool, which changes no backend
}

// play lets some steps happen for a time.
func (d *director) play(steps []Event, length time.Duration) {
	start := time.Since(d.began) - d.paused
	for t := time.Duration(0); t < length && d.verdict.Promise == ""; t = time.Since(d.began) - d.paused - start {
		d.now = time.Since(d.began)
		events := slices.DeleteFunc(slices.Clone(steps), func(e Event) bool { return !e.holdsAt(t) })
		d.noteLeaving(events)
		events = d.eventsOfMembers(events)
		before := d.now
		d.setFaults(events)
		if d.apiWorks() && !d.faults.Has(Cluster, "api-down", "api-full") {
			d.setMembers(events)
			d.setObjects(objectsOf(d.site, d.members, events))
			d.setPods(d.deployments.advance(events, d.world))
		}
		d.paused += d.now - before
		d.look()
	}
}

// settle plays until nothing has changed for the time of a recovery, and all frontends answer that must. No excuse
// outlasts it.
func (d *director) settle(steps []Event) {
	d.play(steps, second)
	for end := d.now + 3*time.Minute; d.verdict.Promise == "" && (d.now < d.changedAt+recoveryTime+d.slack || d.now < d.awaitedAt+second); {
		d.play(steps, second/2)
		if !d.apiWorks() {
			d.changedAt = d.now
		}
		if d.now > end {
			d.broken("stage", "the cluster does not come to rest")
		}
	}
	for _, t := range d.tracks {
		t.excusedUntil = 0
	}
	if d.verdict.Promise == "" {
		d.checkEgress()
	}
}

// record notes a change that the stage has just made.
func (d *director) record(format string, args ...any) {
	d.now = time.Since(d.began)
	d.changedAt = d.now
	d.note(format, args...)
}

// clock returns the time as the logs of the programs show it.
func clock() string { return time.Now().Format("15:04:05.00") }

func (d *director) setFaults(events []Event) {
	faults := Faults{}
	for _, e := range events {
		if kinds[e.Kind].isFault() {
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
		d.record("faults %v", slices.Collect(maps.Keys(faults)))
		d.faultsChanged(faults)
	}
}

func (d *director) setObjects(wanted map[string]values) {
	for _, name := range slices.Concat([]string{"peer", "pool", otherPool}, d.members, d.services) {
		before, after := d.objects[name], wanted[name]
		if maps.Equal(before, after) && (before == nil) == (after == nil) {
			continue
		}
		ctx, cancel := context.WithTimeout(d.ctx, 10*second)
		err := d.admin.write(ctx, name, before, after)
		cancel()
		d.record("object %s: exists %t, %v, error %v", name, after != nil, after, err)
		if apierrors.IsInvalid(err) {
			d.broken("stage", "the API server refuses %s: %v", name, err)
		}
		d.objectChanged(name, before, after)
		if err != nil {
			return
		}
		d.objects[name] = after
	}
}

func (d *director) setPods(pods []Pod) {
	if slices.Equal(pods, d.pods) {
		return
	}
	err := d.stage.SetPods(pods)
	d.record("pods %v, error %v", pods, err)
	if err == nil {
		d.podsChanged(pods)
	}
}
