package main

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/standalone"
)

const testLong = `Test the path to one VIP or all VIPs. For each port, the command opens 20
connections from this host. It then checks who answers ARP or NDP (or which
routers were sent the route), this host's firewall and forwarding tables if it
holds the VIP, and each backend. HTTP ports are tested with complete requests,
and UDP ports with datagrams. If a step fails, the test is repeated with kernel
packet tracing. The step "hosts" shows the problems that fairlead-lb check
finds, and each host that could not hold the VIP.

For a floating address, which has all ports open and no frontends, the command
tests the port that you name. Otherwise it tests the ports of the VIP's host
checks, and those on which this host listens.

The output starts with the result, its cause and the remedy. The last line says
what the test could verify. The exit status is 1 if a step failed, or if the
test could not run. Otherwise it is 0, even if the first line says that no port
of a floating address was tested.`

const testExample = `  # Test all VIPs
  fairlead-lb test

  # Test one port, and request a certain path
  fairlead-lb test 192.0.2.10:80 --http /healthz`

func testCommand(config *Config) *cobra.Command {
	var output, path string
	var noConnect bool
	command := &cobra.Command{
		Use:     "test [VIP[:PORT]]",
		Short:   "Test connectivity to the VIPs, and find the broken step",
		Long:    testLong,
		Example: testExample,
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if output != "table" && output != "json" {
				return fmt.Errorf("invalid --output %q. Use table or json", output)
			}

			vip := ""
			if len(args) > 0 {
				vip = args[0]
			}
			result, err := standalone.AskTest(cmd.Context(), config.Node.StateDir, vip, !noConnect, path)
			if err != nil {
				return err
			}

			if output == "table" {
				err = result.Write(cmd.OutOrStdout())
			} else {
				encoder := json.NewEncoder(cmd.OutOrStdout())
				encoder.SetIndent("", "  ")
				err = encoder.Encode(result)
			}

			if err == nil && !result.Healthy {
				err = errors.New("the test did not pass")
			}
			return err
		},
	}

	command.Flags().StringVarP(&output, "output", "o", "table", "output format (table or json)")
	command.Flags().BoolVar(&noConnect, "no-connect", false, "do not open test connections to the VIP. Use this flag if a firewall blocks this host from the VIP")
	command.Flags().StringVar(&path, "http", "", connectivity.RequestUsage)
	return command
}
