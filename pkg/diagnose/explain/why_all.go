package explain

import (
	"fmt"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// Answers is the output of why.
type Answers struct {
	// Pending is set only if all Services were requested.
	Pending []PendingService `json:"pending,omitempty"`
	VIPs    []Answer         `json:"vips"`
}

// PendingService is a Service that needs a VIP from Fairlead, and does not have one.
type PendingService struct {
	Service string `json:"service"` // namespace/name
	Summary string `json:"summary"`
}

// PendingServices explains the Services of an installation that are waiting for a VIP: see Pending.
func PendingServices(facts Facts, in Installation) (pending []PendingService) {
	hasVIP := map[string]bool{}
	for _, vip := range facts.VIPs {
		for _, name := range servicesOf(vip) {
			hasVIP[name] = true
		}
	}
	rules := in.serviceRules()
	for i := range in.Services {
		service := &in.Services[i]
		name := service.Namespace + "/" + service.Name
		isMeant := rules.Ours(service) || meansFairlead(service) && service.DeletionTimestamp == nil
		// If the Deployments could not be read, the default rules may include the Services of another load balancer.
		isServedByOther := in.Deployments == nil && len(service.Status.LoadBalancer.Ingress) > 0 &&
			meta.FindStatusCondition(service.Status.Conditions, viprequest.ConditionAllocated) == nil
		if isMeant && !hasVIP[name] && !isServedByOther {
			pending = append(pending, PendingService{name, fmt.Sprintf("Service %s has no VIP: %s", name, Pending(facts, in, service))})
		}
	}
	return pending
}
