package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/fairlead/fairlead/pkg/standalone"
)

const statusLong = `Show which host holds each VIP and why, which hosts are responding, and this
host's traffic counters for each port. The output also lists the host checks,
and each backend with its health, its weight and its open connections through
this host.

The exit status is 1 if a VIP has no holder or several, if a running host could
not hold a VIP that lists it, or if this host does not announce a BGP VIP to any
router. It is also 1 if the configuration file was rejected at the last reload,
if the holder of a VIP fails a host check, if all backends of a port fail their
health checks, if a configured command cannot run, or if connections reach this
host but get no reply. Any other problem on this host also results in status 1,
unless its line starts with "note". That includes the problems that
fairlead-lb check finds. A host that is down does not change the exit status.`

const statusExample = `  fairlead-lb status
  fairlead-lb status -o json`

func statusCommand(config *Config) *cobra.Command {
	var output string
	command := &cobra.Command{
		Use:     "status",
		Short:   "Show the holder of each VIP, the hosts, backends and traffic",
		Long:    statusLong,
		Example: statusExample,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if output != "table" && output != "json" {
				return fmt.Errorf("invalid --output %q. Use table or json", output)
			}
			status, err := standalone.AskStatus(cmd.Context(), config.Node.StateDir)
			if err != nil {
				return err
			}

			if output == "table" {
				err = writeStatus(cmd.OutOrStdout(), status)
			} else {
				encoder := json.NewEncoder(cmd.OutOrStdout())
				encoder.SetIndent("", "  ")
				err = encoder.Encode(status)
			}

			err = cmp.Or(err, checkAllAnnounced(status), checkAllHealthy(status), checkAllAnswered(status))
			return errors.Join(err, checkAllEligible(status), checkNoConflicts(status), checkNoFault(status),
				checkNamesDiffer(status), checkFileAccepted(status))
		},
	}

	command.Flags().StringVarP(&output, "output", "o", "table", "output format (table or json)")
	return command
}

// withoutHolder returns the VIPs that no host holds, and the BGP VIPs that this host does not announce to any router.
func withoutHolder(status standalone.Status) []standalone.VIPStatus {
	return slices.DeleteFunc(slices.Clone(status.VIPs),
		func(vip standalone.VIPStatus) bool { return vip.Holder != "" && !vip.Unrouted })
}

// checkAllAnnounced returns an error if a VIP has no holder.
func checkAllAnnounced(status standalone.Status) error {
	bad := withoutHolder(status)
	if len(bad) == 0 {
		return nil
	}
	return fmt.Errorf("%d of %d VIPs are not announced. VIP %s: %s", len(bad), len(status.VIPs), bad[0].Address, bad[0].Why)
}

// checkNamesDiffer returns an error if another host has the name of this host, as a cloned machine does.
func checkNamesDiffer(status standalone.Status) error {
	i := slices.IndexFunc(status.Hosts, func(host standalone.HostStatus) bool { return host.SameName })
	if i < 0 {
		return nil
	}
	return fmt.Errorf("%s has the same hostname as this host, so VIPs cannot move between them. "+
		"Rename one of the hosts with hostnamectl, then restart fairlead-lb on it", status.Hosts[i].Address)
}

func humanDuration(seconds float64) string {
	return duration.HumanDuration(time.Duration(seconds * float64(time.Second)))
}

// writeStatus prints a table of the VIPs and a table of the hosts.
func writeStatus(w io.Writer, status standalone.Status) error {
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "VIP\tHOST\tSINCE\tWHY\tBACKENDS")
	for _, vip := range status.VIPs {
		since := "-"
		if vip.Seconds > 0 {
			since = humanDuration(vip.Seconds)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", vip.Address, cmp.Or(vip.Holder, "none"), since,
			vip.Why, vip.Backends)
	}
	if err := table.Flush(); err != nil {
		return err
	}

	fmt.Fprintln(w)
	fmt.Fprintln(table, "HOST\tADDRESS\tLAST SEEN\tFILE")
	for _, host := range status.Hosts {
		heard, file := humanDuration(host.SilentSeconds)+" ago", "the same"
		switch {
		case host.This:
			heard, file = "this host", status.File
		case host.SameName:
			heard, file = "ignored, because it has the same hostname as this host", "-"
		case !host.Heard:
			heard, file = "never", "-"
		case !host.SameFile:
			file = "different"
		}
		if host.Deaf {
			heard += ", but it does not receive this host's heartbeats"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", host.Name, host.Address, heard, file)
	}
	if err := table.Flush(); err != nil {
		return err
	}

	writeDifferentFile(w, status)
	writeUnheard(w, status)
	if err := writeHealth(w, status); err != nil {
		return err
	}
	if err := writeTraffic(w, status); err != nil {
		return err
	}
	if i := slices.IndexFunc(status.VIPs, func(vip standalone.VIPStatus) bool { return vip.NoRelay != "" }); i >= 0 {
		fmt.Fprintf(w, "\nThis host cannot serve all ports of %s: %s\n", status.VIPs[i].Address, status.VIPs[i].NoRelay)
	}

	writeNotes(w, status)
	_, err := fmt.Fprintln(w, "\nConnectivity was not tested. To test it, run: fairlead-lb test")
	return err
}

// move asks the running fairlead-lb to move a VIP.
func move(ctx context.Context, w io.Writer, stateDir, vip, host string) error {
	if err := standalone.AskMove(ctx, stateDir, vip, host); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "Moving %s. To see the result, run: fairlead-lb status\n", vip)
	return err
}
