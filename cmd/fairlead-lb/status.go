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

func statusCommand(config *Config) *cobra.Command {
	var output string
	command := &cobra.Command{
		Use:   "status",
		Short: "Prints which host has each VIP and why, which hosts are heard, and the traffic",
		Long: `Prints which host has each VIP and why, which hosts are heard, and the traffic that this host
has counted for each port. It also lists the checks of the hosts, and each backend with its health,
its weight and its open connections through this host.

The exit status is 1 while no host has a VIP, or while this host announces a VIP by BGP to no router.
It is also 1 while the holder of a VIP fails a host check, all backends of a port fail their checks,
a command of the file cannot run, or connections arrive at this host and get no answer. Any other problem of this host counts, too,
unless its line begins with "note".`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if output != "table" && output != "json" {
				return fmt.Errorf("--output is %q: write table or json", output)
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
			return errors.Join(err, checkNoConflicts(status), checkNoFault(status), checkNamesDiffer(status))
		},
	}
	command.Flags().StringVarP(&output, "output", "o", "table", "form of the output: table or json")
	return command
}

// withoutHolder returns the VIPs that no host has, or that this host announces to no router.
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
	return fmt.Errorf("%d of %d VIPs are not announced; %s: %s", len(bad), len(status.VIPs), bad[0].Address, bad[0].Why)
}

// checkNamesDiffer returns an error if another host has the name of this host, as a cloned machine does.
func checkNamesDiffer(status standalone.Status) error {
	i := slices.IndexFunc(status.Hosts, func(host standalone.HostStatus) bool { return host.SameName })
	if i < 0 {
		return nil
	}
	return fmt.Errorf("%s has the same host name as this host, so neither can hand a VIP over: "+
		"rename one by hostnamectl, and restart its fairlead-lb", status.Hosts[i].Address)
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
	fmt.Fprintln(table, "HOST\tADDRESS\tHEARD\tFILE")
	for _, host := range status.Hosts {
		heard, file := humanDuration(host.SilentSeconds)+" ago", "the same"
		switch {
		case host.This:
			heard, file = "this host", status.File
		case host.SameName:
			heard, file = "ignored, because it has the name of this host", "-"
		case !host.Heard:
			heard, file = "never", "-"
		case !host.SameFile:
			file = "another: copy " + status.File + " to all hosts"
		}
		if host.Deaf {
			heard += ", but it does not hear this host"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\n", host.Name, host.Address, heard, file)
	}
	if err := table.Flush(); err != nil {
		return err
	}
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
	if !status.Valid {
		fmt.Fprintf(w, "\n%s has errors, and the last valid content is in force: run fairlead-lb check, and then reload\n",
			status.File)
	}
	return nil
}

// unheardSeconds is much longer than the time between two messages of a host.
const unheardSeconds = 3

// writeUnheard names the causes if messages do not arrive. That is no error, because the other host may be switched off.
func writeUnheard(w io.Writer, status standalone.Status) {
	isCutOff := func(host standalone.HostStatus) bool {
		unheard := !host.Heard || host.Deaf || host.SilentSeconds > unheardSeconds
		return unheard && !host.SameName
	}
	if status.Port != 0 && slices.ContainsFunc(status.Hosts, isCutOff) { // an older program tells no port
		fmt.Fprintf(w, "\nNot all hosts hear each other, so a VIP may stay with a holder that fails its checks. "+
			"If fairlead-lb runs on all, open UDP port %d between them. "+
			"A router between them has the same effect, and makes each MASTER: fairlead-lb check names it.\n", status.Port)
	}
}

// move asks the running fairlead-lb to move a VIP.
func move(ctx context.Context, w io.Writer, stateDir, vip, host string) error {
	if err := standalone.AskMove(ctx, stateDir, vip, host); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "%s moves: fairlead-lb status shows the result\n", vip)
	return err
}
