package connectivity

import (
	"cmp"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

// No rule tells whether the service proxy takes a delegated frontend, because each proxy has other rules. So
// the node connects to the frontend. If the proxy leaves the connection alone, Fairlead's rules drop it.

// serverOf returns the backends of a frontend, whoever balances them.
func serverOf(part *plan.VIPPlan, key model.Frontend) model.VirtualService {
	if i := slices.IndexFunc(part.ServiceProxyEndpoints, func(s model.VirtualService) bool { return s.Frontend == key }); i >= 0 {
		return part.ServiceProxyEndpoints[i]
	}
	server, _ := part.State.VirtualService(key)
	return server
}

// serviceProxy judges the nodes' own connections to a delegated frontend. An older speaker makes none.
func (j *judge) serviceProxy(backends []Step) []Step {
	if !j.frontend.IsDelegated() {
		return nil
	}
	backendFails := !j.hasOnlyDummy() && anyBroken(backends)
	return j.ofEachNode(stepProxy, func(node string, port *PortFindings) Step {
		try, strays := j.expecting(*cmp.Or(port.Proxy, &Call{})), j.straysOf(port)
		switch {
		case port.Proxy == nil:
			return step("", Untried, "its speaker has not left the port to the service proxy")
		case len(strays) > 0:
			return step("", Broken, "it sends connections to %s, which is no endpoint of the Service", list(strays)).
				because(reason.StaleServiceProxy.For(node))
		case j.passes(try):
			return step("", OK, "it takes the node's connections to the port")
		case try.Outcome == NotTried:
			return step("", Untried, "%s", try.Detail)
		case backendFails:
			return step("", Failed, "%s", try)
		case len(j.frontend.SourceRanges) > 0:
			return step("", Untried, "%s, and the source ranges may exclude the node", try)
		case j.policiesMayExcludeNodes():
			return step("", Untried, "%s, and %s", try, j.policies.selecting("the pods"))
		case try.reached():
			return step("", j.doubt(), "%s", try).because(reason.PartialServiceProxy.For(node))
		}
		return step("", j.doubt(), "%s", try).because(reason.NoServiceProxy.For(node))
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
