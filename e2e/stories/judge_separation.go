package stories

import (
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// separationTime is how long a Service stays on an address that it may no longer share.
const separationTime = 30 * second

// separation is the announced move of a Service from a shared address. It happens between two times.
type separation struct{ earliest, latest time.Duration }

// followSeparation counts the announced move as an edit, and wants it in time. Until then the Service must be served.
func (j *judge) followSeparation(name string) {
	announcesMove := func(c metav1.Condition) bool {
		return strings.Contains(c.Message, "this Service gets a separate address")
	}
	if stored := j.stored[name]; stored == nil || !slices.ContainsFunc(stored.Status.Conditions, announcesMove) {
		delete(j.separations, name)
		return
	}
	move := j.separations[name]
	if move == nil {
		move = &separation{earliest: j.now + separationTime, latest: j.now + separationTime}
		j.separations[name] = move
	}
	if j.hindersController() { // a new leader counts anew
		move.latest = j.now + controllerTime + recoveryTime + separationTime
	}
	switch {
	case j.now > move.latest+editTime+j.slack:
		j.broken("truth", "Service %s has not left its shared address in the time that its condition names", name)
	case j.now+second+j.slack >= move.earliest: // the judge has seen the condition a little late
		j.objectChanged(name, j.objects[name], j.objects[name])
	}
}
