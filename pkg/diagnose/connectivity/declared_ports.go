package connectivity

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// maxDeclaredPorts limits the ports of a pod that a message lists.
const maxDeclaredPorts = 8

// podPorts returns the ports that a pod of the Service declares as a suffix for a message, or "" if none is known.
func (j *judge) podPorts() string {
	service := j.Services[ServiceOf(j.frontend)]
	if len(service.PodPorts) == 0 {
		return ""
	}
	ports := model.Map(service.PodPorts[:min(len(service.PodPorts), maxDeclaredPorts)], func(port corev1.ContainerPort) string {
		return strings.TrimPrefix(fmt.Sprintf("%s=%d/%s", port.Name, port.ContainerPort, port.Protocol), "=")
	})
	return fmt.Sprintf(" (pod %s declares %s)", service.PodName, strings.Join(ports, ", "))
}

// withDeclaredPorts chooses the remedy for a pod that refuses connections. If the pod declares the port, the targetPort
// is right. The general remedy stays if the pod declares no ports.
func (j *judge) withDeclaredPorts(found reason.Finding, t *probedBackend) reason.Finding {
	var protocols []corev1.Protocol
	for _, port := range j.Services[ServiceOf(j.frontend)].PodPorts {
		if port.ContainerPort == int32(t.addr.Port()) {
			protocols = append(protocols, port.Protocol)
		}
	}

	anyAddress := "0.0.0.0"
	if j.addr.Is6() {
		anyAddress = "[::]"
	}

	switch {
	case len(protocols) == 0:
		return found
	case !slices.Contains(protocols, j.frontend.Protocol):
		return found.WithRemedy(reason.CorrectProtocol.For(protocols[0]))
	case found.Reason == reason.PodRefuses:
		return found.WithRemedy(reason.ListenOrAllow.For(anyAddress, t.addr.Port(), j.policies.asPossibleCause()))
	}
	return found.WithRemedy(reason.ListenOnAllAddresses.For(anyAddress, t.addr.Port()))
}
