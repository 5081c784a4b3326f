package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
)

const topLong = `Measures the traffic of each port of each Service for 4 seconds, and prints the rates,
summed over the nodes that serve. The busiest port comes first. IN is from clients, and OUT is to
clients. With forwarding Direct or Tunnel no node sees the answers, and OUT is "-". NODES got
the packets of the clients. Ports with forwarding ServiceProxy are not counted.

Without an argument or --namespace, the command shows all Services. It asks the speakers by
NodeQueries: ClusterRole fairlead-on-call has the right.

The exit status is 0 if all speakers answered, 1 if the sums lack a node, and 2 after an error.`

const topExample = `  kubectl fairlead top
  kubectl fairlead top shop/web
  kubectl fairlead top -n shop -o json`

func topCommand(conn *connection) *cobra.Command {
	var output string
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:     "top [VIP|NAMESPACE/SERVICE]",
		Short:   "Shows connections, packets and bytes per second for each port of a Service",
		Long:    topLong,
		Example: topExample,
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			if timeout < 5*time.Second {
				return fmt.Errorf("--timeout=%s: give at least 5s, because speakers measure for 4 s", timeout)
			}
			top, err := conn.measure(cmd.Context(), args, timeout)
			if err != nil {
				return err
			}
			if output == "" {
				err = top.Write(cmd.OutOrStdout())
			} else {
				err = encode(cmd.OutOrStdout(), top, output)
			}
			if err == nil && len(top.Missing) > 0 {
				return &exitError{status: statusUnhealthy}
			}
			return err
		},
	}
	conn.addFlags(cmd.Flags())
	cmd.Flags().StringVarP(&output, "output", "o", "", "json or yaml; empty for text")
	cmd.Flags().DurationVar(&timeout, "timeout", 30*time.Second, "how long to wait for the speakers")
	return cmd
}

// measure asks the speakers for the traffic of the Service or VIP in args, or of all.
func (c *connection) measure(ctx context.Context, args []string, timeout time.Duration) (*explain.Top, error) {
	if err := c.connect(); err != nil {
		return nil, err
	}
	facts, err := c.facts(ctx)
	if err != nil {
		return nil, err
	}
	namespace := c.overrides.Context.Namespace
	chosen := func(_ *v1alpha1.VIP, s v1alpha1.ServiceReference) bool {
		return namespace == "" || s.Namespace == namespace
	}
	if len(args) > 0 {
		names, service, err := c.findVIPs(ctx, facts, args[0])
		if err != nil {
			return nil, err
		}
		chosen = func(vip *v1alpha1.VIP, s v1alpha1.ServiceReference) bool {
			return slices.Contains(names, vip.Name) &&
				(service.Name == "" || s.Namespace == service.Namespace && s.Name == service.Name)
		}
	}
	if facts.Slices == nil && slices.ContainsFunc(facts.VIPs, func(vip *v1alpha1.VIP) bool {
		return slices.ContainsFunc(vip.Spec.Frontends,
			func(f v1alpha1.Frontend) bool { return f.Forwarding == v1alpha1.ForwardTransparent })
	}) {
		noteUnread(&facts, c.readSlices(ctx, &facts), "all nodes are asked")
	}
	top := explain.NewTop(facts, chosen)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	replies, err := kube.Ask[[]model.Rate](ctx, c.clients, top.Nodes(), model.TopicTraffic, struct{}{})
	if err != nil {
		return nil, err
	}
	for _, node := range top.Nodes() {
		top.Add(node, replies[node].Answer, replies[node].Err)
	}
	top.Sort()
	return top, nil
}
