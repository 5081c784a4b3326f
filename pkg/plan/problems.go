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
	effectFormat   string // describes the effect on the port, with %s for the port
	firstPort      string // the first port with this problem
	cause          error
	otherPortCount int // the number of other ports with this problem
}

// add records a problem of a frontend. It does nothing if cause is nil.
func (p *portProblems) add(effect string, frontend *v1alpha1.Frontend, cause error) {
	if cause == nil {
		return
	}
	same := func(known portProblem) bool {
		return known.effectFormat == effect && known.cause.Error() == cause.Error()
	}
	if i := slices.IndexFunc(*p, same); i >= 0 {
		(*p)[i].otherPortCount++
		return
	}
	port := "port " + frontend.Ports()
	*p = append(*p, portProblem{effectFormat: effect, firstPort: port, cause: cause})
}

// errors returns an error for each entry.
func (p portProblems) errors(vip string) (out []error) {
	for _, problem := range p {
		ports := problem.firstPort
		switch problem.otherPortCount {
		case 0:
		case 1:
			ports += " (and another port)"
		default:
			ports += fmt.Sprintf(" (and %d other ports)", problem.otherPortCount)
		}
		out = append(out, fmt.Errorf("VIP %s: "+problem.effectFormat+": %w", vip, ports, problem.cause))
	}
	return out
}
