package reason

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// What nodes see of the connections of clients, whatever the cause. The remarks carry it to Judge.
var (
	NoneAnswered   = Effect{"Unanswered", "connections to %s arrive, and none is answered"}
	SomeUnanswered = Effect{"PartlyUnanswered", "connections to %s get no answer"}

	ClientsUnanswered     = &Reason{Code: NoneAnswered.Code, Effect: silent}
	SomeClientsUnanswered = &Reason{Code: SomeUnanswered.Code, Effect: "fails for some clients"}
	// OthersUnanswered is for a test whose own connections are answered.
	OthersUnanswered = &Reason{Sentence: "connections of other clients got no answer within the last 30 s",
		Remedy: "if kubectl fairlead why keeps saying so, run the test on such a client, or near it"}
)

// IsUnanswered reports whether a finding says only that clients get no answer, and names no cause.
func (f Finding) IsUnanswered() bool {
	return f.Reason == ClientsUnanswered || f.Reason == SomeClientsUnanswered
}

// WithUnanswered returns the list with a remark on what some nodes have seen of a port.
func (r Remarks) WithUnanswered(frontend *v1alpha1.Frontend, byNode map[string]model.Unanswered) Remarks {
	if len(byNode) == 0 {
		return r
	}
	var total, full []string
	var backends []netip.Addr
	nodes := slices.Sorted(maps.Keys(byNode))
	for _, node := range nodes {
		backends = append(backends, byNode[node].Backends...)
		if byNode[node].IsTotal() {
			total = append(total, node)
		} else if byNode[node].ConntrackFull {
			full = append(full, node)
		}
	}
	remedy := fmt.Sprintf("; kubectl fairlead test %s looks for the cause", byNode[nodes[0]].VIP)
	switch {
	case len(full) > 0:
		return r.With(SomeUnanswered, frontend, ConntrackFull.For(full[0]).Err())
	case len(total) > 0:
		return r.With(NoneAnswered, frontend, errors.New(nameFew("seen on node", total)+remedy))
	}
	slices.SortFunc(backends, netip.Addr.Compare)
	names := nameFew("backend", model.Map(slices.Compact(backends), netip.Addr.String))
	return r.With(SomeUnanswered, frontend, errors.New("all fail at "+names+", "+nameFew("seen on node", nodes)+remedy))
}

// nameFew returns a text such as "nodes n1, n2, n3 and more".
func nameFew(noun string, names []string) string {
	switch {
	case len(names) == 1:
		return noun + " " + names[0]
	case len(names) > model.NamedBackends:
		return noun + "s " + strings.Join(names[:model.NamedBackends], ", ") + " and more"
	}
	return noun + "s " + strings.Join(names, ", ")
}

// Unanswered returns the worst remark about unanswered connections.
func (r Remarks) Unanswered() Finding {
	if remark := r.Find(NoneAnswered); remark != nil {
		return ClientsUnanswered.As(remark.Message)
	}
	if remark := r.Find(SomeUnanswered); remark != nil {
		return SomeClientsUnanswered.As(remark.Message)
	}
	return Finding{}
}

// OnSettings returns the remarks without those about unanswered connections.
func (r Remarks) OnSettings() Remarks {
	return slices.DeleteFunc(slices.Clone(r), func(p v1alpha1.ForwardingProblem) bool {
		return p.Reason == NoneAnswered.Code || p.Reason == SomeUnanswered.Code
	})
}

// unansweredAt finds the unanswered connections of a Service, or with nil of any Service of the VIP.
func unansweredAt(vip *v1alpha1.VIP, service *corev1.Service) Finding {
	if service == nil {
		return RemarksOf(vip).Unanswered()
	}
	return RemarksOf(vip).Of(service.Namespace + "/" + service.Name).Unanswered()
}
