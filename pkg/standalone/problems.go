package standalone

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Problem is a problem that this host reports about itself, in the form in which the JSON status shows it: with a code
// for programs, and a message for people.
type Problem struct {
	Code      string          `json:"code"`
	Severity  reason.Severity `json:"severity"`
	VIP       netip.Addr      `json:"vip,omitzero"`
	Arguments []string        `json:"arguments,omitempty"`
	Message   string          `json:"message"`
}

func describeProblem(p reason.Problem) Problem {
	found := p.In(reason.OnHosts)
	return Problem{Code: found.Code(), Severity: found.Reason.Severity, VIP: p.VIP, Arguments: found.Arguments(), Message: found.String()}
}

func (p Problem) String() string {
	if p.VIP.IsValid() {
		return p.VIP.String() + ": " + p.Message
	}
	return "this host: " + p.Message
}
