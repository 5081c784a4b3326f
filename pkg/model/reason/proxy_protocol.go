package reason

import (
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	addRelay = "add it by kubectl apply -k manifests/relay, or in a release of Helm by helm upgrade fairlead " +
		"charts/fairlead -n fairlead-system --reuse-values --set relay.enabled=true; if it is installed, see kubectl " +
		"fairlead status"
	addRelayOnHosts = "add it by fairlead-lb unit --relay > /etc/systemd/system/fairlead-relay.service && systemctl " +
		"enable --now fairlead-relay; if it is installed, see its log"
	lookAtRelay = "{look at the node's pod of DaemonSet fairlead-relay|see systemctl status fairlead-relay}"
)

// Why a node writes no headers of the PROXY protocol. It gets a VIP that needs them only if no other node is left.
var (
	NoRelay       = &Reason{Code: "NoRelay", Sentence: "no relay for the PROXY protocol runs there", Remedy: "{" + addRelay + "|" + addRelayOnHosts + "}"}
	RelayStopping = &Reason{Code: "RelayStopping", Sentence: "its relay for the PROXY protocol is stopping, and has no successor",
		Remedy: lookAtRelay}
	RelaySilent   = &Reason{Code: "RelaySilent", Sentence: "its relay for the PROXY protocol does not answer", Remedy: lookAtRelay}
	RelayIsolated = &Reason{Code: "RelayIsolated", Sentence: "isolated datapaths have no relay for the PROXY protocol",
		Remedy: "run the speakers with --placement=host"}
	RelayUnknown = &Reason{Code: "RelayUnknown", Sentence: "its speaker is too old for the PROXY protocol",
		Remedy: "finish the upgrade"}
)

// Why no node writes the headers for a port.
var (
	// The detail of NoHeader is a remark of a speaker, which has its remedy.
	NoHeader = &Reason{Code: v1alpha1.VIPReasonNoRelay, Effect: refusing, Sentence: "%s"}
	// The detail of NoRelayAnywhere is a node with its reason.
	NoRelayAnywhere = &Reason{Code: "NoRelayAnywhere", Sentence: "node %s: %s"}
	RelayPortTaken  = &Reason{Code: "RelayPortTaken",
		Sentence: "the relay for the PROXY protocol needs port %d/TCP of the address, which is a frontend",
		Remedy:   "use another port, or another address"}
	NoVersion = &Reason{Code: "NoVersion", Sentence: "it needs a header of the PROXY protocol, and the VIP names no version",
		Remedy: "for backends of the kinds Nodes and Static set spec.proxyProtocol of the VIPPool; otherwise apply manifests/crds"}
)

// PastPolicies is no fault, but an owner who relies on a default deny must hear of it. Kubernetes always admits a node
// to its own pods.
var PastPolicies = &Reason{Code: "RelayBypassesPolicies", Severity: Note,
	Sentence: "no NetworkPolicy keeps clients from ports with the PROXY protocol, not even a default " +
		"deny, because the relay always reaches the pods of its own node",
	Remedy: "limit them by spec.loadBalancerSourceRanges"}

// OpenRelay finds a port of a VIP at which the relay takes all clients to pods. service is "namespace/name", or "" for any.
func OpenRelay(vip *v1alpha1.VIP, service string) Finding {
	for i := range vip.Spec.Frontends {
		f := &vip.Spec.Frontends[i]
		if f.ProxyProtocol != "" && len(f.ClientRanges()) == 0 && backendKind(vip.Spec.Frontends[i:i+1]) == "" &&
			(service == "" || service == f.Service.Namespace+"/"+f.Service.Name) {
			return PastPolicies.For()
		}
	}
	return Finding{}
}

// ForRelayProblem returns the reason for a problem of a relay, which may be empty.
func ForRelayProblem(problem model.RelayProblem) Finding {
	switch problem {
	case "":
		return Finding{}
	case model.RelayStopping:
		return RelayStopping.For()
	case model.RelaySilent:
		return RelaySilent.For()
	case model.RelayIsolated:
		return RelayIsolated.For()
	case model.RelayUnknown:
		return RelayUnknown.For()
	default:
		return NoRelay.For()
	}
}

// withoutRelay finds the remark on a port that lacks its relay. service is "namespace/name", or "" for any.
func withoutRelay(vip *v1alpha1.VIP, service string) Finding {
	if remark := RemarksOf(vip).Of(service).Find(NoRelayRuns); remark != nil {
		return NoHeader.As(remark.Message)
	}
	return Finding{}
}
