package explain

import (
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// unwatchedPorts returns a note for each port on which speakers cannot monitor whether clients get replies.
func unwatchedPorts(ports []Port) (notes Notes) {
	for _, port := range ports {
		notes.add(port.name(), "Unwatched", port.whyUnwatched())
	}
	return notes
}

func (p Port) whyUnwatched() string {
	const unseen = "speakers cannot monitor whether clients get replies, because "
	isDSR := p.Forwarding == v1alpha1.ForwardDirect || p.Forwarding == v1alpha1.ForwardTunnel
	tunnelsToHosts := p.Forwarding == v1alpha1.ForwardTransparent && p.Backends != v1alpha1.BackendPods
	switch {
	case p.Forwarding == v1alpha1.ForwardServiceProxy:
		return unseen + "the service proxy forwards the connections"
	case isDSR || tunnelsToHosts:
		return unseen + "the backends reply to clients directly"
	case p.Protocol == string(model.SCTP):
		return unseen + "only TCP and UDP are monitored"
	case p.Protocol == string(model.UDP):
		return "backends that never reply are not reported as failing, because a UDP server does not have to reply"
	}
	return ""
}
