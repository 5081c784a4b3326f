package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
)

const testLong = `Tests the path to a Service now, for each port and address: 20 connections from this
machine, and 20 from a node; who answers ARP or NDP, or which routers were sent the
route; conntrack, the firewall and the tables of the nodes that serve; the tunnels; and
each backend from these nodes, from the next holder and from its own node.

A port for HTTP gets whole requests with a large packet, a UDP port gets datagrams, and
any other TCP port only handshakes. If anything fails, the test tries again while the
kernels trace the packets.

The verdict comes first, with cause and remedy. A step is ok, broken, or untried. It has
"failed" if another step is the cause, and "warning" if clients get answers in spite of
it. The last line says how far the proof goes. The command takes less than 10 s.

If the VIP is silent, this machine also tries port 7473 of a node that serves. A machine
that reaches neither, or has no route, proves nothing: its step is untried.

The speakers make the tries, and connect only to the Service and its backends. To ask
them you need the right to create NodeQueries, which ClusterRole fairlead-on-call has. Of many
nodes that announce an address by BGP, some are asked.

The exit status is 0 if no step is broken, 1 if a step is, and 2 if the state is unknown
or the speakers cannot be asked.`

const testExample = `  kubectl fairlead test shop/web
  kubectl fairlead test shop/web --http https://shop.example/healthz
  kubectl fairlead test 192.0.2.10:443 --no-connect
  kubectl fairlead test shop/web -o json | jq '.paths[].steps[] | select(.state == "broken")'`

func testCommand(conn *connection) *cobra.Command {
	var output, httpPath string
	var options collect.TestOptions
	cmd := &cobra.Command{
		Use:     "test NAMESPACE/SERVICE|VIP",
		Short:   "Tests the path to a Service step by step, and names the broken step",
		Long:    testLong,
		Example: testExample,
		Args:    exactArgs(1),

		ValidArgsFunction: conn.complete((*collect.Reader).Subjects),
		RunE: func(cmd *cobra.Command, args []string) error {
			var err error
			if options.Request, err = connectivity.ParseRequest(httpPath); err != nil {
				return err
			}
			return runTest(cmd, conn, args[0], options, output)
		},
	}
	addOutputFlag(cmd, &output, "json or yaml; empty for text")
	cmd.Flags().BoolVar(&options.NoConnect, "no-connect", false, "do not connect from this machine, because it is no client")
	cmd.Flags().StringVar(&httpPath, "http", "", connectivity.RequestUsage)
	cmd.Flags().StringSliceVar(&options.Nodes, "nodes", nil,
		"comma-separated nodes to ask, of those that announce the address by BGP; if empty, some at random")
	return cmd
}

func runTest(cmd *cobra.Command, conn *connection, arg string, options collect.TestOptions, output string) error {
	started := time.Now()
	reader, err := conn.connect()
	if err != nil {
		return err
	}
	options.Startup = min(conn.startup+time.Since(started), maxStartup)
	result, err := reader.Test(cmd.Context(), arg, options)
	if err != nil {
		return err
	}
	err = printResult(cmd.OutOrStdout(), output, result, result.Write)
	switch {
	case err != nil || result.Healthy:
		return err
	case result.Broken:
		return &exitError{status: statusUnhealthy}
	}
	return &exitError{status: statusError}
}
