package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/speaker/setup"
	"github.com/fairlead/fairlead/pkg/standalone"
)

const checkLong = `Check the configuration file, and print a table of this host's requirements. The
command changes nothing. It exits with status 1 if the file has an error, or if
you must fix a requirement. That includes each VIP that lists this host, but
that the host could not hold.

If you pass a FILE that does not list this host, for example on your
workstation, only the file is checked. On a listed host, the programs, users and
permissions of the file's commands are checked as well.`

const checkExample = `  # Check the installed file and this host
  fairlead-lb check

  # Check a new file before you install it
  fairlead-lb check --file-only lb.yaml`

func checkCommand(config *Config) *cobra.Command {
	var fileOnly bool
	command := &cobra.Command{
		Use:     "check [FILE]",
		Short:   "Check the configuration file and this host's requirements",
		Long:    checkLong,
		Example: checkExample,
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) > 0 {
				config.File = args[0]
			}
			content, err := config.read()
			if err != nil {
				return err
			}

			// Check the external commands that the configuration file names last, so that the results of the other
			// checks are printed even if such a command is invalid.
			defer func() { err = errors.Join(content.CheckCommands(), err) }()

			w := cmd.OutOrStdout()
			notes, failingScripts := content.CheckScripts()
			for _, note := range append(notes, content.Notes...) {
				fmt.Fprintln(w, note)
			}
			fmt.Fprintf(w, "%s is valid: VIPs %d, hosts %d\n", content.Path, len(content.VIPs), len(content.Hosts))
			if fileOnly {
				return nil
			}

			this := content.CheckHostListed()
			if len(args) > 0 && this.State == sysctl.NeedsYou {
				fmt.Fprintln(w, "This host is not listed in the configuration file, so the file was validated but the host's requirements were "+
					"not checked.")
				return nil
			}

			fmt.Fprintln(w)
			content.ReplaceDefaultScheduler(setup.SchedulerWithoutMaglev)
			findings := setup.Survey(cmd.Context(), config.host(), setup.File{
				VIPs: content.VIPs, Needs: content.Needs(), Schedulers: content.Schedulers(), DSRPackets: content.Packets(true),
				ClientPackets: content.Packets(false),
			})
			findings = append(findings, this, content.CheckFreeAddresses())
			findings = append(findings, content.CheckVIPs(config.ipv6State, runningStatus(cmd.Context(), config.Node.StateDir, content.Path))...)
			findings = slices.Concat(findings, content.CheckCertificates(cmd.Context()), content.CheckOtherPrograms(cmd.Context()),
				content.CheckRouters(), failingScripts)
			return setup.Report(w, findings)
		},
	}

	command.Flags().BoolVar(&fileOnly, "file-only", false, "check only the configuration file, and skip this host's requirements")
	return command
}

// runningStatus returns the status of the fairlead-lb on this host if it is running with a file, or else the zero value.
func runningStatus(ctx context.Context, stateDir, path string) standalone.Status {
	status, err := standalone.AskStatus(ctx, stateDir)
	if err != nil {
		return standalone.Status{}
	}
	used, errUsed := os.Stat(status.File)
	checked, errChecked := os.Stat(path)
	if errUsed != nil || errChecked != nil || !os.SameFile(used, checked) {
		return standalone.Status{}
	}
	return status
}
