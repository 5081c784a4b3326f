package connectivity

import (
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// ConnectionLimit shows how close the least loaded backend of a frontend is to its limit. Count is the number of IPVS
// connections to that backend, and Max is its maxConnections setting.
type ConnectionLimit struct {
	Count int `json:"count"`
	Max   int `json:"max"`
}

// connectionLimit checks whether all backends of a frontend may have reached maxConnections. A frontend can have
// several IPVS virtual services, for different kinds of clients. The result describes the first one whose backends may
// all be full, and is the zero value if there is none.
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

// reachedLimit returns the least loaded backend's count and limit, or zero if some backend certainly accepts
// connections. IPVS keeps a backend that has reached its limit closed until the count falls below three quarters of the
// limit, and does not report this state. So any count from three quarters up may mean "full".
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
