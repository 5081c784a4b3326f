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

// failurePeriod follows the failed requests of a Service.
type failurePeriod struct {
	first, last time.Duration
	// lastTCP is when a TCP request last failed. A hung UDP server looks like one that never replies.
	lastTCP time.Duration
	// lastLongFailureAt is when requests had last been failing for longer than shortFailure, or 0.
	lastLongFailureAt time.Duration
}

func (j *judge) recordFailure(f Frontend) {
	period := j.failurePeriods[f.Service]
	if !f.UDP {
		period.lastTCP = j.now
	}
	if j.now > period.last+shortFailure {
		period.first = j.now
	}
	period.last = j.now
	if period.last > period.first+shortFailure {
		period.lastLongFailureAt = j.now
	}
	j.failurePeriods[f.Service] = period
}

// checkAlarms wants the alarm for a backend that hangs, and only for a lasting failure. A fault may keep Fairlead from ending it.
func (j *judge) checkAlarms() {
	for name, stored := range j.storedServices {
		condition := meta.FindStatusCondition(stored.Status.Conditions, "fairlead.dev/Reachable")
		isAlarm := condition != nil && (condition.Reason == "Unanswered" || condition.Reason == "PartlyUnanswered")
		if !isAlarm {
			if condition == nil && j.isAlarmDue(j.serviceView(name)) {
				j.reportViolation("truth", "a backend of Service %s has answered no request for %v, and no condition says so", name, alarmTime)
			}
			continue
		}
		j.verdict.Alarmed = true
		lastedAt := j.failurePeriods[name].lastLongFailureAt
		isOver := len(j.faults) == 0 && j.now > max(lastedAt, j.changedAt)+alarmEndTime+j.slack
		if lastedAt == 0 || isOver {
			j.reportViolation("truth", "Service %s has no lasting failure, and its condition says: %s", name, condition.Message)
		}
	}
}

// isAlarmDue reports whether a hung backend is the only fault, and requests that IPVS can judge have failed for long enough.
func (j *judge) isAlarmDue(s serviceView) bool {
	period := j.failurePeriods[s.name]
	hasLasted := period.lastTCP == j.now && j.now > max(period.first, j.changedAt)+alarmTime+j.slack
	if !hasLasted {
		return false
	}
	onlyHangs := len(j.faults) == 1 && hasUndetectedHungPod(s)
	hidesAnswers := s.usesKubeProxy() || s.usesNodes() || s.hasSetting("forwarding", "forwarding", "Direct", "Tunnel")
	return onlyHangs && !hidesAnswers && !s.blocksClient()
}
