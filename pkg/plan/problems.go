package plan

import (
	"fmt"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// portProblems lists what is wrong with the ports of a VIP. Ports with the same problem share an
// entry, because a Service may have hundreds of ports.
type portProblems []portProblem

type portProblem struct {
	// consequenceFormat is a format string that describes what happens to the port. Its %s stands for the port.
	consequenceFormat string
	// firstAffectedPort is the first port that has this problem.
	firstAffectedPort string
	cause             error
	// otherAffectedPortCount is the number of other ports that have this problem.
	otherAffectedPortCount int
}

// add records a problem of a frontend. It does nothing if `cause` is nil.
func (p *portProblems) add(effect string, frontend *v1alpha1.Frontend, cause error) {
	if cause == nil {
		return
	}
	same := func(known portProblem) bool {
		return known.consequenceFormat == effect && known.cause.Error() == cause.Error()
	}
	if i := slices.IndexFunc(*p, same); i >= 0 {
		(*p)[i].otherAffectedPortCount++
		return
	}
	port := "port " + frontend.Ports()
	*p = append(*p, portProblem{consequenceFormat: effect, firstAffectedPort: port, cause: cause})
}

// toErrors returns one error for each distinct problem. The messages start with the given VIP name.
func (p portProblems) toErrors(vipName string) (out []error) {
	for _, problem := range p {
		ports := problem.firstAffectedPort
		switch problem.otherAffectedPortCount {
		case 0:
		case 1:
			ports += " (and another port)"
		default:
			ports += fmt.Sprintf(" (and %d other ports)", problem.otherAffectedPortCount)
		}
		out = append(out, fmt.Errorf("VIP %s: "+problem.consequenceFormat+": %w", vipName, ports, problem.cause))
	}
	return out
}
