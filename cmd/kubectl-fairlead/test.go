package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
)

const testLong = `Test connectivity to each address and port of a Service, in less than 10
seconds. The command opens 20 connections from this machine and 20 from a node,
and checks:
  - which host answers ARP or NDP, or which routers were sent the BGP route
  - conntrack, the firewall, nftables and IPVS on the nodes that serve the VIP
  - the tunnels
  - each backend, from those nodes, the next holder and the backend's own node

HTTP ports are tested with complete requests, some of them large. UDP ports are
tested with datagrams, and other TCP ports with a handshake only. If anything
fails, the test runs again with packet tracing enabled on the nodes.

The output starts with the result, the cause and the remedy, and ends with what
was and was not tested. Each step has one of these states:
  ok        the step works
  broken    the step causes a problem
  failed    the step does not work, because another step is broken
  warning   something is wrong, but clients still get responses
  note      the step works, but your settings keep some clients out
  untried   the step was not tested

If the VIP does not respond, this machine also tries port 7473 on a node that
serves the VIP. If it cannot reach that either, or has no route, the step "this
machine" is untried.

The speakers run the tests on the nodes, and only connect to the Service and its
backends. You need permission to create NodeQueries, which ClusterRole
fairlead-on-call grants. If many nodes announce the address with BGP, only some
of them are tested.

The exit status is 0 if no step is broken, 1 if a step is broken, and 2 if the
state is unknown or the speakers cannot be queried.`

const testExample = `  # Test all addresses and ports of a Service
  kubectl fairlead test shop/web

  # Request a certain URL
  kubectl fairlead test shop/web --http https://shop.example/healthz

  # Test one port, from a machine that is not supposed to reach the VIP
  kubectl fairlead test 192.0.2.10:443 --no-connect

  # Select the broken steps
  kubectl fairlead test shop/web -o json |
    jq '.paths[].steps[] | select(.state == "broken")'`

func testCommand(conn *connection) *cobra.Command {
	var output, httpPath string
	var options collect.TestOptions
	cmd := &cobra.Command{
		Use:     "test NAMESPACE/SERVICE|VIP[:PORT]",
		Short:   "Test connectivity to a Service, and find the broken step",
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
	addOutputFlag(cmd, &output, "output format: json or yaml; if empty, text")
	cmd.Flags().BoolVar(&options.NoConnect, "no-connect", false, "do not connect from this machine. Use it if this machine is not "+
		"supposed to reach the VIP")
	cmd.Flags().StringVar(&httpPath, "http", "", connectivity.RequestUsage)
	cmd.Flags().StringSliceVar(&options.Nodes, "nodes", nil,
		"comma-separated list of nodes to test when the VIP is announced by BGP; if empty, a random sample of the announcing nodes is tested")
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
