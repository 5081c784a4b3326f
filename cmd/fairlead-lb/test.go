package main

import (
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/standalone"
)

func testCommand(config *Config) *cobra.Command {
	var output, path string
	var noConnect bool
	command := &cobra.Command{
		Use:   "test [VIP]",
		Short: "Tests the path to a VIP, or to all VIPs, step by step; exits with status 1 if a step is broken",
		Long: `Tests the path to a VIP, or to all VIPs, for each port: 20 connections from this host; who answers ARP
or NDP, or which routers were sent the route; the firewall and the tables of this host, if it has
the VIP; and each backend. A port for HTTP gets whole requests, and a UDP port datagrams. If anything
fails, the test tries again while the kernel traces the packets.

The verdict comes first, with cause and remedy. The last line says how far the proof goes.

The exit status is 0 if no step is broken, and 1 if a step is, or if nothing could be seen.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if output != "table" && output != "json" {
				return fmt.Errorf("--output is %q: write table or json", output)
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
				err = errors.New("the test has not passed")
			}
			return err
		},
	}
	command.Flags().StringVarP(&output, "output", "o", "table", "form of the output: table or json")
	command.Flags().BoolVar(&noConnect, "no-connect", false, "do not connect to the VIP from this host, because it is no client")
	command.Flags().StringVar(&path, "http", "", connectivity.RequestUsage)
	return command
}
