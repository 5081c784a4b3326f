package probe

import (
	"context"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
	"github.com/fairlead/fairlead/pkg/reason"
)

// No rule tells whether the service proxy takes a delegated frontend, because each proxy has other rules. So
// the node connects to the frontend. If the proxy leaves the connection alone, Fairlead's rules drop it.

// serverOf returns the backends of a frontend, whoever balances them.
func serverOf(part *plan.Part, key model.Frontend) model.Server {
	if i := slices.IndexFunc(part.Delegated, func(s model.Server) bool { return s.Frontend == key }); i >= 0 {
		return part.Delegated[i]
	}
	server, _ := part.State.Server(key)
	return server
}

// proxy connects to a delegated frontend.
func (t *tries) proxy(ctx context.Context, key model.Frontend) *Backend {
	try := &Backend{Addr: netip.AddrPortFrom(key.Addr, key.Port)}
	turn, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	switch {
	case key.Proto != model.TCP:
		try.Detail = "only TCP can be tried"
	case t.limit.Wait(turn) != nil:
		try.Detail = "the node has too many ports to try"
	default:
		try.Outcome, try.Detail = t.try(ctx, key.Proto, try.Addr, 0, plan.CheckedBackend{})
	}
	return try
}

// serviceProxy judges the nodes' own connections to a delegated frontend. An older speaker makes none.
func (j *judge) serviceProxy() []Step {
	if !j.frontend.IsDelegated() {
		return nil
	}
	backendFails := !j.hasOnlyDummy() && slices.ContainsFunc(j.backends(), func(s Step) bool { return s.State == Broken })
	return j.ofEachNode(stepProxy, func(node string, port *PortFindings) Step {
		switch try := port.Proxy; {
		case try == nil:
			return step("", Untried, "its speaker has not left the port to the service proxy")
		case try.Outcome == Answered:
			return step("", OK, "it takes the node's connection to the port")
		case try.Outcome == NotTried:
			return step("", Untried, "%s", try.Detail)
		case backendFails:
			return step("", Failed, "%s", try.Detail)
		case len(j.frontend.SourceRanges) > 0:
			return step("", Untried, "%s, and the source ranges may exclude the node", try.Detail)
		default:
			return step("", j.doubt(), "%s", try.Detail).because(reason.NoServiceProxy.For(node))
		}
	})
}

func (j *judge) hasOnlyDummy() bool {
	return j.kind() == v1alpha1.BackendPods && plan.HasOnlyDummy(j.Services[ServiceOf(j.frontend)].Slices)
}

// dummy judges the backends of a Service that only Cilium can serve.
func (j *judge) dummy() []Step {
	if j.frontend.IsDelegated() {
		return []Step{step(stepBackend, Untried, "the endpoint is a dummy, and Cilium knows the backends")}
	}
	return []Step{step(stepBackend, Broken, "there is none").because(reason.OnlyDummy.For())}
}
