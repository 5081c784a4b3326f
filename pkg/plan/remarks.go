package plan

import (
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

const (
	// remarkStart begins each remark. The name of a Service and a colon follow.
	remarkStart = "; Service "
	// masqueraded is the effect of a forwarding that does not work.
	masqueraded = "%s is masqueraded"
	// maxRemarks is half of what the API server allows for the message of a condition, in bytes.
	maxRemarks = 16 << 10
)

// remarks tell the owners of Services where the forwarding differs from the settings. Only speakers
// know that, and speakers do not write Services. So the remarks travel to the controller as the
// message of the VIP's condition Forwarded.
type remarks struct {
	text string
	said map[remarkKey]bool
}

type remarkKey struct {
	service types.NamespacedName
	effect  string
}

// add notes a problem, unless the cause is nil. The effect has %s for the port. Of the ports of a
// Service with the same effect, only the first gets a remark.
func (r *remarks) add(effect string, frontend *v1alpha1.Frontend, cause error) {
	key := remarkKey{serviceOf(frontend), effect}
	if cause == nil || r.said[key] || len(r.text) > maxRemarks {
		return
	}
	if r.said == nil {
		r.said = map[remarkKey]bool{}
	}
	r.said[key] = true
	r.text += fmt.Sprintf("%s%s: %s: %v", remarkStart, key.service, effectOn(effect, frontend), cause)
}

func effectOn(effect string, frontend *v1alpha1.Frontend) string {
	return fmt.Sprintf(effect, fmt.Sprintf("port %d/%s", frontend.Port, frontend.Protocol))
}

// IsMasqueraded reports whether Part.Remarks say that connections to a frontend are masqueraded.
func IsMasqueraded(all string, frontend *v1alpha1.Frontend) bool {
	return slices.ContainsFunc(RemarksOn(all, serviceOf(frontend)),
		func(remark string) bool { return strings.HasPrefix(remark, effectOn(masqueraded, frontend)) })
}

func (r *remarks) String() string { return strings.TrimPrefix(r.text, "; ") }

// RemarksOn returns the remarks about one Service from Part.Remarks. The result says nothing about
// the other Services of the VIP.
func RemarksOn(all string, service types.NamespacedName) (out []string) {
	for remark := range strings.SplitSeq("; "+all, remarkStart) {
		if text, ok := strings.CutPrefix(remark, service.String()+": "); ok {
			out = append(out, text)
		}
	}
	return out
}

// report notes the problems of a frontend for the VIP's events, and those that its Service's owner can mend.
func (f *frontendPlan) report(frontend *v1alpha1.Frontend, problems *portProblems, forOwners *remarks) {
	problems.add("the backends of %s are not checked", frontend, f.checkProblem)
	problems.add("%s is masqueraded", frontend, f.forwardingProblem)
	forOwners.add(masqueraded, frontend, f.forwardingProblem)
	problems.add(unjudged, frontend, f.bypassProblem)
	forOwners.add(unjudged, frontend, f.bypassProblem)
	problems.add("%s lacks backends", frontend, f.limitProblem)
	forOwners.add(onlyDummy, frontend, f.dummyProblem)
}
