package stories

import (
	"slices"
	"time"
)

// The times of docs/concepts for a story with one cause.
const (
	// failoverTime is for the death of a holder, and deadNodeTime for that of a node with backends.
	failoverTime, deadNodeTime = second, 1500 * time.Millisecond
	// frozenGap is how long clients wait after the kernel of a frozen speaker has removed a VIP.
	frozenGap = second / 2
	// returnTime is how long clients wait after the return of the only nodes that can serve.
	returnTime = 5 * second
	// kernelServesFor is how long a VIP without a standby outlasts its speaker: 30 s from the last refresh, which may be 2 s old.
	kernelServesFor = 28 * second
	// bfdTime is how long a router with BFD uses a dead node.
	bfdTime = second
)

// deaths are the faults in which a node vanishes from its first network.
var deaths = []string{"poweroff", "cut-lan", "cut-carrier", "cut-in", "cut-out"}

// takesAlone returns the manual's time for a part of the story's only cause.
func (s service) takesAlone(f Fault) time.Duration {
	if s.kernelServesOn(f.Target) {
		return 0
	}
	takes := s.takes(f)
	if slices.Contains(deaths, f.Kind) && takes == kinds[f.Kind].takes {
		takes = failoverTime
		losesTunnels := f.cutsLAN() && s.site.Networks == 2 && s.usesDSR() // the holder stays, and its pings must notice that
		if s.hasBackendOn(f.Target) || losesTunnels {
			takes = deadNodeTime
		}
	}
	return takes
}

// kernelServesOn reports whether the one cause has lately stalled the speaker of the only node that may hold the VIP.
func (s service) kernelServesOn(node string) bool {
	if !s.oneCause || s.site.BGP() || !s.faults.Has(node, "kill", "freeze") {
		return false
	}
	stalledAt := max(s.beganAt[Fault{"kill", node}], s.beganAt[Fault{"freeze", node}])
	return !s.hasSuccessor(node) && s.now < stalledAt+kernelServesFor
}

// routerTime returns how long the router may use a node that it does not hear.
func (s service) routerTime() time.Duration {
	switch peer := s.objects["peer"]; {
	case !s.site.BGP():
		return 0
	case s.oneCause && peer["bfd"] == "true":
		return bfdTime
	case s.oneCause && peer["holdSeconds"] == "3":
		return 3 * second
	}
	return holdTime
}

// timeToReturn returns how long clients may still wait when a node can serve again, or a limit ends.
func (s service) timeToReturn() time.Duration {
	if !s.oneCause || s.isChecked() {
		return s.longer(recoveryTime)
	}
	return returnTime
}

// checkFrozenGap wants a short gap, although that begins only some seconds after a speaker has frozen.
func (j *judge) checkFrozenGap(t *track, reply Reply) {
	applies := j.oneCause && !j.site.BGP() && j.faults.Any("freeze")
	if applies && j.now > t.answeredAt+frozenGap+j.slack {
		j.broken("served", "%v has been silent for %v: %s", reply.Frontend, j.now-t.answeredAt, reply.Failure)
	}
}

// checkServable wants an address for each Service whose settings the manual permits.
func (j *judge) checkServable(names []string) {
	for _, name := range names {
		if len(j.addressesOf(name)) == 0 {
			j.broken("served", "Service %s has valid settings, and no address: %v", name, j.stored[name].Status.Conditions)
		}
	}
}
