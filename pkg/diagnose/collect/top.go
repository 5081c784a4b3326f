package collect

import (
	"context"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
)

// Top queries the speakers for the traffic of the Service or VIP in args. Without args it covers all Services in
// namespace, or in the whole cluster if namespace is "".
func (r *Reader) Top(ctx context.Context, args []string, namespace string, timeout time.Duration) (*explain.Top, error) {
	facts, err := r.Facts(ctx)
	if err != nil {
		return nil, err
	}

	chosen := func(_ *v1alpha1.VIP, s v1alpha1.ServiceReference) bool {
		return namespace == "" || s.Namespace == namespace
	}
	if len(args) > 0 {
		names, service, err := r.FindVIPs(ctx, facts, args[0])
		if err != nil {
			return nil, err
		}
		chosen = func(vip *v1alpha1.VIP, s v1alpha1.ServiceReference) bool {
			isNamedService := s.Namespace == service.Namespace && s.Name == service.Name
			return slices.Contains(names, vip.Name) && (service.Name == "" || isNamedService)
		}
	}

	if facts.Slices == nil && slices.ContainsFunc(facts.VIPs, func(vip *v1alpha1.VIP) bool {
		return slices.ContainsFunc(vip.Spec.Frontends,
			func(f v1alpha1.Frontend) bool { return f.Forwarding == v1alpha1.ForwardTransparent })
	}) {
		recordUnread(&facts, r.readSlices(ctx, &facts), "All nodes are queried instead")
	}

	top := explain.NewTop(facts, chosen)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	replies, err := kube.Ask[[]model.Rate](ctx, r.Clients, top.Nodes(), model.TopicTraffic, struct{}{})
	if err != nil {
		return nil, err
	}

	for _, node := range top.Nodes() {
		top.Add(node, replies[node].Answer, replies[node].Err)
	}
	top.Sort()
	return top, nil
}
