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
	// effectFormat is a format string that describes what happens to the port. Its %s stands for the port.
	effectFormat string
	// firstPort is the first port that has this problem.
	firstPort string
	cause     error
	// otherPortCount is the number of other ports that have this problem.
	otherPortCount int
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

// errors returns one error for each distinct problem. The messages start with the given VIP name.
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
