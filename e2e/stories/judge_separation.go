package stories

import (
	"slices"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// addressSplitDelay is how long a Service stays on an address that it may no longer share.
const addressSplitDelay = 30 * second

// addressSplit is the announced move of a Service from a shared address. It happens between two times.
type addressSplit struct{ earliest, latest time.Duration }

// checkAddressSplit counts the announced move as an edit, and wants it in time. Until then the Service must be served.
func (j *judge) checkAddressSplit(name string) {
	announcesMove := func(c metav1.Condition) bool {
		return strings.Contains(c.Message, "this Service gets a separate address")
	}
	if stored := j.storedServices[name]; stored == nil || !slices.ContainsFunc(stored.Status.Conditions, announcesMove) {
		delete(j.addressSplits, name)
		return
	}
	move := j.addressSplits[name]
	if move == nil {
		move = &addressSplit{earliest: j.now + addressSplitDelay, latest: j.now + addressSplitDelay}
		j.addressSplits[name] = move
	}
	if j.isControllerImpaired() { // a new leader counts anew
		move.latest = j.now + controllerTime + recoveryTime + addressSplitDelay
	}
	switch {
	case j.now > move.latest+editTime+j.slack:
		j.reportViolation("truth", "Service %s has not left its shared address in the time that its condition names", name)
	case j.now+second+j.slack >= move.earliest: // the judge has seen the condition a little late
		j.objectChanged(name, j.objects[name], j.objects[name])
	}
}
