package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/collect"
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
	var all bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:     "top [VIP|NAMESPACE/SERVICE]",
		Short:   "Shows connections, packets and bytes per second for each port of a Service",
		Long:    topLong,
		Example: topExample,
		Args:    cobra.MaximumNArgs(1),

		ValidArgsFunction: conn.complete((*collect.Reader).Subjects),
		RunE: conn.withReader(func(cmd *cobra.Command, reader *collect.Reader, args []string) error {
			if timeout < 5*time.Second {
				return fmt.Errorf("--timeout=%s: give at least 5s, because speakers measure for 4 s", timeout)
			}
			namespace := conn.overrides.Context.Namespace
			if all {
				namespace = ""
			}
			top, err := reader.Top(cmd.Context(), args, namespace, timeout)
			if err != nil {
				return err
			}
			err = printResult(cmd.OutOrStdout(), output, top, top.Write)
			if err == nil && len(top.Missing) > 0 {
				return &exitError{status: statusUnhealthy}
			}
			return err
		}),
	}
	addOutputFlag(cmd, &output, "json or yaml; empty for text")
	cmd.Flags().DurationVar(&timeout, "timeout", 30*time.Second, "how long to wait for the speakers")
	addAllNamespacesFlag(cmd, &all, "show all Services, even with --namespace")
	return cmd
}
