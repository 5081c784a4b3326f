package main

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

const whyLong = `Show whether a VIP is announced, which node holds it, when and why it moved
there, which nodes would take over, and why other nodes are not eligible. It
also shows the ports with their forwarding mode and source ranges, known
problems of the node and the pool, address conflicts, requested moves, failed or
restarting speakers, and recent events. If a Service has no address, it shows
the reason. The command does not send traffic to the VIP. To test connectivity,
use kubectl fairlead test.

Specify an IP address, the name of a VIP or reservation, or a Service. For a
Service, all of its VIPs are shown, and other Services that share the address
are ignored.

The command uses your own permissions, and fails if you are not allowed to list
VIPs. It also reads VIPPools, Nodes, Events, the Service, the speakers' Leases
and, for externalTrafficPolicy Local, EndpointSlices. For a Service without an
address, it reads the controller's Deployment and Lease. Objects that you are
not allowed to read are listed under "Not read".

The exit status is 0 if all VIPs are announced and healthy, 1 if there is a
problem, and 2 if the state is unknown. Problems include a VIP that no node
announces, no ready backend, unanswered connections, an address conflict, and a
Service without a VIP.`

const whyExample = `  # Explain a Service, or one address
  kubectl fairlead why shop/web
  kubectl fairlead why -n shop svc/web
  kubectl fairlead why 2001:db8::10

  # Explain all Services
  kubectl fairlead why -A

  # List the nodes that are not eligible, with the reasons
  kubectl fairlead why shop/web -o json |
    jq -r '.vips[].excluded[]? | .node + ": " + .reason'`

func whyCommand(conn *connection) *cobra.Command {
	var output string
	var all bool
	cmd := &cobra.Command{
		Use:     "why VIP|NAMESPACE/SERVICE",
		Short:   "Explain which node holds a VIP, or why the VIP does not work",
		Long:    whyLong,
		Example: whyExample,
		Args:    exactArgs(1),

		ValidArgsFunction: conn.complete((*collect.Reader).Subjects),
		RunE: conn.withReader(func(cmd *cobra.Command, reader *collect.Reader, args []string) error {
			answers, err := explainArgs(cmd.Context(), reader, args)
			if err != nil {
				return err
			}
			err = printResult(cmd.OutOrStdout(), output, answers, answers.Write)
			if err == nil && (len(answers.Pending) > 0 || slices.ContainsFunc(answers.VIPs, isUnhealthy)) {
				return &exitError{status: statusUnhealthy}
			}
			return err
		}),
	}
	addOutputFlag(cmd, &output, "output format: json or yaml; if empty, text")
	addAllNamespacesFlag(cmd, &all, "explain all Services, including those without a VIP, but do not show events")
	return cmd
}

// explainArgs explains the VIPs that the argument refers to, or all VIPs if there is no argument.
func explainArgs(ctx context.Context, reader *collect.Reader, args []string) (explain.Answers, error) {
	if len(args) == 0 {
		return reader.WhyAll(ctx)
	}
	vips, err := reader.Why(ctx, args[0])
	return explain.Answers{VIPs: vips}, err
}

func isUnhealthy(answer explain.Answer) bool { return !answer.Healthy }
