// Command lab runs a real Kubernetes cluster network on one machine: see e2e/README.md. Some
// subcommands create a lab and run a command in it. Others control the lab from which they are
// called. The rest are programs that run on the lab's hosts.
package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/driver"
)

// usageStatus is the exit status for an invalid command line.
const usageStatus = 2

func main() { os.Exit(run()) }

func run() int {
	root := &cobra.Command{
		Use: "lab", Short: "A real Kubernetes cluster network on one machine", SilenceErrors: true,
		SilenceUsage: true,
		Args:         args(cobra.NoArgs), RunE: help,
	}
	root.CompletionOptions.DisableDefaultCmd = true
	root.AddCommand(runCommand(), shellCommand(), vmCommand())
	root.AddCommand(hostsCommand(), execCommand(), logsCommand(), podCommand(), faultCommand(),
		secondCommand(), membersCommand())
	root.AddCommand(publishCommand(), subscribeCommand(), trafficCommand())
	root.AddCommand(serveCommand(), probeCommand(), talkCommand(), scanCommand(), loadCommand(), segmentsCommand(),
		agentCommand())
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return usageError{err} })
	return statusOf(root.Execute())
}

// usageError reports an invalid command line.
type usageError struct{ error }

// statusError is the exit status of a command. Nothing is printed for it.
type statusError int

func (s statusError) Error() string { return fmt.Sprintf("exit status %d", int(s)) }

// statusOf prints an error and returns its exit status.
func statusOf(err error) int {
	var status statusError
	var exit *cluster.ExitError
	var interrupted driver.Interrupted
	var usage usageError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &status):
		return int(status)
	case errors.As(err, &exit):
		return exit.Status
	}
	fmt.Fprintln(os.Stderr, "lab:", err)
	switch {
	case errors.As(err, &usage):
		return usageStatus
	case errors.As(err, &interrupted):
		return 128 + int(interrupted.Signal)
	}
	return 1
}

// args turns errors of a cobra argument check into usage errors.
func args(check cobra.PositionalArgs) cobra.PositionalArgs {
	return func(command *cobra.Command, arguments []string) error {
		if err := check(command, arguments); err != nil {
			return usageError{fmt.Errorf("%w\nusage: %s", err, command.UseLine())}
		}
		return nil
	}
}

// help prints the help text of a command that has only subcommands.
func help(command *cobra.Command, _ []string) error { return command.Help() }

// commandArgs requires a COMMAND after at least least other arguments. Flags after the first
// argument belong to the COMMAND.
func commandArgs(command *cobra.Command, least int) {
	command.Flags().SetInterspersed(false)
	command.Args = func(command *cobra.Command, arguments []string) error {
		if len(arguments) <= least {
			return usageError{fmt.Errorf("no COMMAND is given\nusage: %s", command.UseLine())}
		}
		return nil
	}
}
