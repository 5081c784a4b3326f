package main

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

const whyLong = `Shows whether a VIP is announced, which node holds it and since when, why the VIP
moved there, which nodes come next if the holder fails, and why other nodes are excluded. The output
also contains the ports with their forwarding and source ranges, what is known against the holder's
node and the pool, address conflicts, requested moves, failed or restarting speakers, and recent
events. The command sends no packet: kubectl fairlead test finds out whether the VIP answers.
For a Service without an address the command names the reason.

Give the VIP as an address in any notation, as the name of the VIP or of a reservation,
or as a Service with all its VIPs. On a shared address, only the given Service counts. The
command reads VIPs, VIPPools, Nodes, Events, the Service, the speakers' Leases and, for Services
with externalTrafficPolicy Local, EndpointSlices. For a Service without an address it reads the
controllers' Deployment and Lease. It uses your own permissions, and fails if you may not list VIPs.
Other objects that you may not read are listed under "Not read".

The exit status is 0 if all VIPs are held and healthy, 1 if a VIP is not (for example: no holder
or route, no ready backend, unanswered connections, an address conflict, a Service without a VIP),
and 2 if the state is unknown.`

const whyExample = `  kubectl fairlead why 192.0.2.10
  kubectl fairlead why 2001:db8::10
  kubectl fairlead why shop/web
  kubectl fairlead why -n shop svc/web
  kubectl fairlead why shop/web -o json | jq -r '.vips[].excluded[] | .node + ": " + .reason'`

func whyCommand(conn *connection) *cobra.Command {
	var output string
	var all bool
	cmd := &cobra.Command{
		Use:     "why VIP|NAMESPACE/SERVICE",
		Short:   "Explains where a VIP is, why, and where it could be",
		Long:    whyLong,
		Example: whyExample,
		Args:    exactArgs(1),

		ValidArgsFunction: conn.complete((*collect.Reader).Subjects),
		RunE: conn.withReader(func(cmd *cobra.Command, reader *collect.Reader, args []string) error {
			answers, err := explainArgs(cmd.Context(), reader, args)
			if err != nil {
				return err
			}
			writeText := func(w io.Writer) error { return writeAnswers(w, answers) }
			err = printResult(cmd.OutOrStdout(), output, map[string]any{"vips": answers}, writeText)
			if err == nil && slices.ContainsFunc(answers, isUnhealthy) {
				return &exitError{status: statusUnhealthy}
			}
			return err
		}),
	}
	addOutputFlag(cmd, &output, "json or yaml; empty for text")
	addAllNamespacesFlag(cmd, &all, "explain the VIPs of all Services, without their events")
	return cmd
}

// explainArgs explains the one argument, or without it all VIPs.
func explainArgs(ctx context.Context, reader *collect.Reader, args []string) ([]explain.Answer, error) {
	if len(args) == 0 {
		return reader.WhyAll(ctx)
	}
	return reader.Why(ctx, args[0])
}

func isUnhealthy(answer explain.Answer) bool { return !answer.Healthy }

// writeAnswers prints answers, separated by empty lines. The unhealthy ones come first, so that the verdict on one
// address of a Service does not hide a problem of the other.
func writeAnswers(w io.Writer, answers []explain.Answer) error {
	unhealthy := slices.DeleteFunc(slices.Clone(answers), func(answer explain.Answer) bool { return answer.Healthy })
	healthy := slices.DeleteFunc(slices.Clone(answers), isUnhealthy)
	for i, answer := range slices.Concat(unhealthy, healthy) {
		if i > 0 {
			fmt.Fprintln(w)
		}
		if err := answer.Write(w); err != nil {
			return err
		}
	}
	return nil
}
