package stories

import (
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
)

// The alarm is the condition of a Service about connections without an answer.
const (
	// shortFailure is the time for which requests may fail without an alarm, as in a failover.
	shortFailure = 5 * second
	// alarmTime is how long the alarm may take to begin, and alarmEndTime how long it may outlast the last failure.
	alarmTime, alarmEndTime = 30 * second, 45 * second
)

// failureSpell follows the failed requests of a Service.
type failureSpell struct {
	first, last time.Duration
	// lastedAt is when requests had last been failing for longer than shortFailure, or 0.
	lastedAt time.Duration
}

func (j *judge) noteFailure(service string) {
	spell := j.failures[service]
	if j.now > spell.last+shortFailure {
		spell.first = j.now
	}
	spell.last = j.now
	if spell.last > spell.first+shortFailure {
		spell.lastedAt = j.now
	}
	j.failures[service] = spell
}

// checkAlarms wants the alarm for a backend that hangs, and only for a lasting failure. A fault may keep Fairlead from ending it.
func (j *judge) checkAlarms() {
	for name, stored := range j.stored {
		condition := meta.FindStatusCondition(stored.Status.Conditions, "fairlead.dev/Reachable")
		isAlarm := condition != nil && (condition.Reason == "Unanswered" || condition.Reason == "PartlyUnanswered")
		if !isAlarm {
			if condition == nil && j.isAlarmDue(j.service(name)) {
				j.broken("truth", "a backend of Service %s has answered no request for %v, and no condition says so", name, alarmTime)
			}
			continue
		}
		j.verdict.Alarmed = true
		lastedAt := j.failures[name].lastedAt
		isOver := len(j.faults) == 0 && j.now > max(lastedAt, j.changedAt)+alarmEndTime+j.slack
		if lastedAt == 0 || isOver {
			j.broken("truth", "Service %s has no lasting failure, and its condition says: %s", name, condition.Message)
		}
	}
}

// isAlarmDue reports whether a hung backend is the only fault, and requests that IPVS can judge have failed for long enough.
func (j *judge) isAlarmDue(s service) bool {
	spell := j.failures[s.name]
	hasLasted := spell.last == j.now && j.now > max(spell.first, j.changedAt)+alarmTime+j.slack
	if !hasLasted {
		return false
	}
	onlyHangs := len(j.faults) == 1 && hidesHungPod(s)
	hidesAnswers := s.usesKubeProxy() || s.usesNodes() || s.asks("forwarding", "forwarding", "Direct", "Tunnel")
	return onlyHangs && !hidesAnswers && !s.isClosed()
}
