package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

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
controllers' Deployment and Lease. It uses your own rights; objects that you may not read are
listed under "Not read".

The exit status is 0 if all VIPs are held and healthy, 1 if a VIP is not (no holder, no
ready backend, an address conflict, a Service without a VIP), and 2 if the state is
unknown.`

const whyExample = `  kubectl fairlead why 192.0.2.10
  kubectl fairlead why 2001:db8::10
  kubectl fairlead why shop/web
  kubectl fairlead why shop/web -o json | jq -r '.vips[].excluded[] | .node + ": " + .reason'`

func whyCommand(conn *connection) *cobra.Command {
	var output string
	cmd := &cobra.Command{
		Use:     "why VIP|NAMESPACE/SERVICE",
		Short:   "Explains where a VIP is, why, and where it could be",
		Long:    whyLong,
		Example: whyExample,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			return runWhy(cmd, conn, args[0], output)
		},
	}
	conn.addFlags(cmd.Flags())
	cmd.Flags().StringVarP(&output, "output", "o", "", "json or yaml; empty for text")
	return cmd
}

func runWhy(cmd *cobra.Command, conn *connection, arg, output string) error {
	ctx := cmd.Context()
	if err := conn.connect(); err != nil {
		return err
	}
	facts, err := conn.facts(ctx)
	if err != nil {
		return err
	}
	names, asked, err := conn.findVIPs(ctx, facts, arg)
	if err != nil {
		return err
	}
	service := conn.readService(ctx, &facts, asked)
	noteUnread(&facts, conn.readPools(ctx, &facts), "the conditions of the pool are not shown")
	conn.readEvents(ctx, &facts, names)
	cluster, healthy := explain.New(facts), true
	var answers []explain.Answer
	for _, name := range names {
		answer := cluster.ExplainFor(cluster.VIP(name), service)
		answers, healthy = append(answers, answer), healthy && answer.Healthy
	}
	if err := write(cmd.OutOrStdout(), answers, output); err != nil {
		return err
	}
	if !healthy {
		return &exitError{status: statusUnhealthy}
	}
	return nil
}

// write prints answers: as text separated by empty lines, or as one object with a list.
func write(w io.Writer, answers []explain.Answer, output string) error {
	if output == "" {
		for i, answer := range troubledFirst(answers) {
			if i > 0 {
				fmt.Fprintln(w)
			}
			if err := answer.Write(w); err != nil {
				return err
			}
		}
		return nil
	}
	return encode(w, map[string]any{"vips": answers}, output)
}

// troubledFirst keeps the verdict on one address of a Service from hiding a problem of the other.
func troubledFirst(answers []explain.Answer) []explain.Answer {
	var troubled, healthy []explain.Answer
	for _, answer := range answers {
		if answer.Healthy {
			healthy = append(healthy, answer)
		} else {
			troubled = append(troubled, answer)
		}
	}
	return append(troubled, healthy...)
}

// readService returns nil for an empty name. A Service that cannot be read has only its name.
func (c *connection) readService(ctx context.Context, facts *explain.Facts, name types.NamespacedName) *corev1.Service {
	if name.Name == "" {
		return nil
	}
	service, err := c.clients.Core.CoreV1().Services(name.Namespace).Get(ctx, name.Name, metav1.GetOptions{})
	if err != nil {
		noteUnread(facts, err, "target ports are not shown")
		return &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: name.Namespace, Name: name.Name}}
	}
	return service
}
