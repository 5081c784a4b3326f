package connectivity

import (
	"errors"

	"github.com/fairlead/fairlead/pkg/model"
)

// A test tries the first port of a range. Servers open such ports only when they need them, so a refusal shows that packets
// get there and back. Silence does not, as with a NetworkPolicy that admits only spec.ports.

const (
	depthRange         = "with the first port of the range only (a refused connection counts as a response)"
	refusesRangeDetail = "refuses the first port of the range, which is normal if the server opens ports on demand"
)

// excuseRefusal takes a refusal at a port range for an answer.
func (r attemptResult) excuseRefusal(isRange bool) attemptResult {
	switch {
	case !isRange:
	case r.outcome == Refused:
		return attemptResult{outcome: Answered, detail: refusesRangeDetail}
	case r.quiet: // kernels limit the rate of ICMP errors, so other datagrams may be refused
		return attemptResult{reply: NoDatagram, detail: quietDetail}
	}
	return r
}

// checkPortRange returns an error if the kernel lacks the last port of a range, or the marked virtual service that takes it.
func (v *vipProbe) checkPortRange(state *model.VIP, key model.Frontend) error {
	r, isRange := state.PortRange(key)
	if !isRange {
		return nil
	}
	marked := r.Leader.Range()
	for _, service := range state.VirtualServices {
		if service.Mark.IsRange() && service.ByAddress() == r.Leader {
			marked = service.Frontend // see model.VIPs.SeparateMarks
		}
	}
	_, err := v.kernel.VirtualService(marked)
	key.Port = r.Last
	return errors.Join(err, v.kernel.CheckOpen(key))
}
