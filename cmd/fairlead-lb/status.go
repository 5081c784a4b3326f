package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/standalone"
)

func statusCommand(config *Config) *cobra.Command {
	var output string
	command := &cobra.Command{
		Use:   "status",
		Short: "Prints which host has each VIP and why, which hosts are heard, and the traffic",
		Long: `Prints which host has each VIP and why, which hosts are heard, and the traffic that this host
has counted for each port.

The exit status is 1 while no host has a VIP, or while this host announces a VIP by BGP to no router.`,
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
			return cmp.Or(err, checkAllAnnounced(status))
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

// status describes the VIPs and hosts for the commands of this host.
func (b *balancer) status() standalone.Status {
	file := b.file.Load()
	status := standalone.Status{File: file.Path, Valid: !b.invalid.Load()}
	for _, vip := range file.VIPs {
		item := standalone.VIPStatus{
			Address: vip.Spec.Address, Backends: b.speaker.Backends(vip.Name),
			Why: b.elector.Why(vip.Name),
		}
		var since election.Instant
		item.Holder, since = b.elector.Holder(vip.Name)
		if since > 0 {
			item.Seconds = election.BootTime().Sub(since).Seconds()
		}
		verdict, refused := b.speaker.Verdict(vip.Name)
		if refused || item.Holder == "" && verdict.Found() && vip.Spec.OnLAN() {
			item.Holder, item.Why = "", reason.ForHosts(verdict.String())
		} else if !vip.Spec.OnLAN() {
			item.Holder = v1alpha1.BGPNode
			item.Why, item.Unrouted = b.describeRoutes(vip)
		}
		if part := b.speaker.VIPPlan(vip.Name); part != nil {
			item.NoRelay = reason.ForHosts(reason.ForRelayProblem(part.NoRelay).String())
		}
		status.VIPs = append(status.VIPs, item)
	}
	for _, host := range b.elector.Peers() {
		status.Hosts = append(status.Hosts, standalone.HostStatus{
			Name: cmp.Or(host.Host, "-"), Address: host.Addresses[0].String(), Heard: host.Host != "",
			SilentSeconds: host.SilentFor.Seconds(), Deaf: host.Deaf, SameFile: host.SameFile,
		})
	}
	this := standalone.HostStatus{Name: b.name, This: true, Heard: true, SameFile: true}
	if own := b.listedAddresses(); len(own) > 0 {
		this.Address = own[0]
	}
	status.Hosts = slices.Insert(status.Hosts, 0, this)
	return status
}

// describeRoutes says to which routers this host announces a VIP by BGP, and why not to others.
func (b *balancer) describeRoutes(vip *v1alpha1.VIP) (text string, unrouted bool) {
	routers, problems := b.speaker.Route(vip)
	problems = reason.ForHosts(problems)
	if len(routers) == 0 {
		return cmp.Or(problems, "this host has no router: list addresses in bgp, or add a default route"), true
	}
	return strings.TrimSuffix("this host announces it to "+strings.Join(routers, ", ")+"; "+problems, "; "), false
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
	if err := writeTraffic(w, status); err != nil {
		return err
	}
	if i := slices.IndexFunc(status.VIPs, func(vip standalone.VIPStatus) bool { return vip.NoRelay != "" }); i >= 0 {
		fmt.Fprintf(w, "\nThis host cannot serve all ports of %s: %s\n", status.VIPs[i].Address, status.VIPs[i].NoRelay)
	}
	if !status.Valid {
		fmt.Fprintf(w, "\n%s has errors, and the last valid content is in force: run fairlead-lb check\n",
			status.File)
	}
	return nil
}

// move asks the running fairlead-lb to move a VIP.
func move(ctx context.Context, w io.Writer, stateDir string, args []string) error {
	if err := standalone.AskMove(ctx, stateDir, args[0], args[1]); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "%s moves: fairlead-lb status shows the result\n", args[0])
	return err
}

// move moves a VIP. The user names the VIP by its address.
func (b *balancer) move(address, host string) error {
	vip, err := findVIP(b.file.Load(), address)
	if err != nil {
		return err
	}
	if !vip.Spec.OnLAN() {
		return fmt.Errorf("all hosts announce %s by BGP, so there is nothing to move: stop "+
			"fairlead-lb on the host that shall get no connections", vip.Spec.Address)
	}
	return b.elector.Move(vip.Name, host)
}

// findVIP returns the VIP of a file that has an address.
func findVIP(file *standalone.Content, address string) (*v1alpha1.VIP, error) {
	addr, err := netip.ParseAddr(address)
	if err != nil {
		return nil, fmt.Errorf("%q is no IP address: name a VIP of %s", address, file.Path)
	}
	var known []string
	for _, item := range file.VIPs {
		if item.Spec.Address == addr.String() {
			return item, nil
		}
		known = append(known, item.Spec.Address)
	}
	return nil, fmt.Errorf("%s is no VIP of %s: name one of %s", addr, file.Path, strings.Join(known, ", "))
}
