package main

import (
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/e2e/lab/traffic"
)

func trafficCommand() *cobra.Command {
	var timeout time.Duration
	command := &cobra.Command{
		Use:   "traffic [flags]",
		Short: "Keep servers busy, and report resets, hangs and wrong client IPs",
		Long:  "Reads orders as JSON lines, and prints a report for each. Package e2e/lab/traffic defines both.",
		Args:  args(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			allowManySockets()
			return traffic.Run(rootContext(), timeout, os.Stdin, os.Stdout)
		},
	}
	command.Flags().DurationVar(&timeout, "timeout", 15*time.Second, "time without an answer after which a connection hangs")
	return command
}
