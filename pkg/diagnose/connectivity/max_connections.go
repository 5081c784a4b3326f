package connectivity

import (
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// ConnectionLimit has the connections that IPVS remembers for the emptiest backend, and maxConnections.
type ConnectionLimit struct {
	Count int `json:"count"`
	Max   int `json:"max"`
}

// connectionLimit returns the limit of a frontend if it may refuse some kind of client.
func (v *vipProbe) connectionLimit(state *model.VIP, key model.Frontend) ConnectionLimit {
	leader := state.LeaderOf(key)
	for _, service := range state.VirtualServices {
		if service.ByAddress() != leader {
			continue
		}
		if limit := v.reachedLimit(service); limit.Max > 0 {
			return limit
		}
	}
	return ConnectionLimit{}
}

// reachedLimit returns zero if a backend surely has room. One that has reached its limit stays closed down to three
// quarters of it, and the kernel does not tell whether it has.
func (v *vipProbe) reachedLimit(service model.VirtualService) (emptiest ConnectionLimit) {
	counts := v.kernel.Connections(service.Frontend)
	for _, backend := range service.Backends {
		limit := ConnectionLimit{Count: counts[backend.Addr], Max: int(backend.MaxConnections)}
		switch {
		case backend.Weight == 0:
		case limit.Max == 0 || 4*limit.Count < 3*limit.Max:
			return ConnectionLimit{}
		case emptiest.Max == 0 || limit.Count < emptiest.Count:
			emptiest = limit
		}
	}
	return emptiest
}

func (j *judge) connectionLimitStep(limit ConnectionLimit) Step {
	state := Warning
	if limit.Count >= limit.Max || j.callerFails() || j.fails(j.nodeCall()) {
		state = Broken
	}
	return j.newStep("", state, "IPVS counts at least %d connections for each backend", limit.Count).
		because(reason.BackendsFull.For(limit.Max))
}
