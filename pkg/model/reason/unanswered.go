package reason

import (
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

// What nodes see of the connections of clients, whatever the cause. The remarks carry it to Judge.
var (
	// Only released speakers write these formats.
	NoneAnswered   = Effect{"Unanswered", "connections to %s arrive, and none is answered"}
	SomeUnanswered = Effect{"PartlyUnanswered", "connections to %s get no answer"}

	ClientsUnanswered     = &Reason{Code: NoneAnswered.Code, Effect: silent, Sentence: "port %s: %s"}
	SomeClientsUnanswered = &Reason{Code: SomeUnanswered.Code, Effect: "fails for some clients", Sentence: "port %s: %s"}
	// OthersUnanswered is for a test whose own connections are answered.
	OthersUnanswered = &Reason{Code: "OthersUnanswered", Sentence: "connections of other clients got no answer a moment ago",
		Remedy: "if {kubectl fairlead why|fairlead-lb status} keeps saying so, run the test on such a client, or near it"}
)

// IsUnanswered reports whether a finding says only that clients get no answer, and names no cause.
func (f Finding) IsUnanswered() bool {
	return f.Reason == ClientsUnanswered || f.Reason == SomeClientsUnanswered
}

// The causes of ClientsUnanswered and SomeClientsUnanswered. Their arguments are the number of backends, their names and the VIP.
var (
	acceptNothing = &Reason{Code: "BackendsAcceptNothing", Sentence: "%s accept no connection (%s)", Remedy: runTestOfVIP}
	acceptAndHang = &Reason{Code: "BackendsHang", Sentence: "%[1]s are busy or hung (%[2]s)",
		Remedy: "an HTTP health check takes hung backends out; " +
			`{annotate the Service with fairlead.dev/health-check|give the frontend a healthCheck}: {"|}{type: HTTP}{"|}`}
	loseReplies = &Reason{Code: "BackendRepliesLost", Sentence: "the replies of %s do not reach their clients (%s)", Remedy: runTestOfVIP}
)

const runTestOfVIP = "{kubectl fairlead|fairlead-lb} test %s looks for the cause"

// What nodes report about a port that serves its clients.
var (
	BackendEjected = fault("BackendEjected", "port %s: clients and probes fail at %s, so new connections go to the other backends",
		"{kubectl fairlead|fairlead-lb} test looks for the cause, and a backend returns when its probe passes")
	BackendFailsCheck = note("BackendFailsCheck", "port %s: the health check has taken out %s",
		"{the events of the VIP say|the list of backends says} why")
	PortUnused = note("PortUnused", "port %s: clients try it, and the {node} that serves it has seen answers only at another port",
		"if the port is in use, check its servers, and compare {its targetPort|the port of its backends} with the port on which they listen; "+
			"otherwise remove the port")
	ClientRefused = note("ClientRefused", "port %s: connections of client %s fail, and no backend was found broken",
		"a {NetworkPolicy|firewall} may refuse this client; admit it there if it is meant to be served")
)

// ForSymptom returns the cause that has a symptom.
func ForSymptom(symptom model.Symptom) *Reason {
	switch symptom {
	case model.Hangs:
		return acceptAndHang
	case model.RepliesLost:
		return loseReplies
	}
	return acceptNothing
}

// WithUnanswered is like With, for a finding of ClientsUnanswered or SomeClientsUnanswered.
func (r Remarks) WithUnanswered(frontend *v1alpha1.Frontend, found Finding) Remarks {
	more := r.With(Effect{found.Code(), "%s"}, frontend, found.Err())
	if len(more) > len(r) {
		more[len(r)].Message = printable.Line(found.String()) // it names the port itself
	}
	return more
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
