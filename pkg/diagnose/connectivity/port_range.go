package connectivity

import (
	"errors"

	"github.com/fairlead/fairlead/pkg/model"
)

// A test connects only to the first port of a port range. Servers open such ports on demand, so a refused connection
// counts as success: it shows that packets get there and back. A timeout does not, because it also results from a
// NetworkPolicy that allows only spec.ports.

const (
	depthRange         = "with the first port of the range only (a refused connection counts as a response)"
	refusesRangeDetail = "refuses the first port of the range, which is normal if the server opens ports on demand"
)

// excuseRefusal turns a refused connection into a success if the frontend is a port range.
func (r attemptResult) excuseRefusal(isRange bool) attemptResult {
	switch {
	case !isRange:
	case r.outcome == Refused:
		return attemptResult{outcome: Answered, detail: refusesRangeDetail}
	case r.quiet:
		// The datagram got neither a reply nor an ICMP error. Kernels rate-limit ICMP errors, so this can happen while
		// other datagrams to the same port are refused. Return a result without the quiet flag, so that
		// summarizeAttempts does not count it as a failure.
		return attemptResult{reply: NoDatagram, detail: quietDetail}
	}
	return r
}

// checkPortRange returns an error if the last port of a port range is not open, or if the IPVS firewall-mark service of
// the range is missing. It returns nil for a single port.
func (v *vipProbe) checkPortRange(state *model.VIP, key model.Frontend) error {
	r, isRange := state.PortRange(key)
	if !isRange {
		return nil
	}
	marked := r.Leader.Range()
	for _, service := range state.VirtualServices {
		if service.Mark.IsRange() && service.ByAddress() == r.Leader {
			// Use the firewall mark from the desired state, which differs from the computed one if the marks of two
			// frontends collided (model.VIPs.SeparateMarks).
			marked = service.Frontend
		}
	}
	_, err := v.kernel.VirtualService(marked)
	key.Port = r.Last
	return errors.Join(err, v.kernel.CheckOpen(key))
}
