package explain

import (
	"fmt"
	"io"
	"slices"

	"k8s.io/apimachinery/pkg/api/meta"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

// Answers is the output of kubectl fairlead why.
type Answers struct {
	// Pending lists the Services without a VIP. It is only set with --all-namespaces.
	Pending []PendingService `json:"pending,omitempty"`
	VIPs    []Answer         `json:"vips"`
}

// PendingService is a Service that needs a VIP from Fairlead, and does not have one.
type PendingService struct {
	Service string `json:"service"` // namespace/name
	Summary string `json:"summary"`
}

// PendingServices returns the Services that are waiting for a VIP, each with the reason from Pending.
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
		isMeant := rules.Ours(service) || (meansFairlead(service) && service.DeletionTimestamp == nil)
		// If the Deployments could not be read, the controller's flags are unknown, and their defaults may match
		// Services of another load balancer. So skip a Service that has an address but no condition from Fairlead.
		isServedByOther := in.Deployments == nil && len(service.Status.LoadBalancer.Ingress) > 0 &&
			meta.FindStatusCondition(service.Status.Conditions, viprequest.ConditionAllocated) == nil
		if isMeant && !hasVIP[name] && !isServedByOther {
			pending = append(pending, PendingService{name, fmt.Sprintf("Service %s has no VIP: %s", name, Pending(facts, in, service))})
		}
	}
	return pending
}

// Write prints the pending Services and then the explanation of each VIP, separated by empty lines. Unhealthy
// VIPs come before healthy ones, so that a user whose Service has two addresses does not see the healthy one first and
// overlook the other.
func (a Answers) Write(w io.Writer) error {
	for _, pending := range a.Pending {
		if _, err := fmt.Fprintln(w, printable.Line(pending.Summary)); err != nil {
			return err
		}
	}
	unhealthy := slices.DeleteFunc(slices.Clone(a.VIPs), func(answer Answer) bool { return answer.Healthy })
	healthy := slices.DeleteFunc(slices.Clone(a.VIPs), func(answer Answer) bool { return !answer.Healthy })
	for i, answer := range slices.Concat(unhealthy, healthy) {
		if i > 0 || len(a.Pending) > 0 {
			fmt.Fprintln(w)
		}
		if err := answer.Write(w); err != nil {
			return err
		}
	}
	return nil
}
