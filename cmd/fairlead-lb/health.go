package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/fairlead/fairlead/pkg/standalone"
)

// checkAllHealthy returns an error if a configured command cannot run, if the holder of a VIP fails a host check, or if
// all backends of a port fail their health checks.
func checkAllHealthy(status standalone.Status) error {
	if len(status.CommandErrors) > 0 {
		return errors.New(status.CommandErrors[0])
	}
	bad := slices.DeleteFunc(slices.Clone(status.VIPs), func(vip standalone.VIPStatus) bool { return vip.Failing == "" })
	if len(bad) == 0 {
		return nil
	}
	return fmt.Errorf("%d of %d VIPs are failing health checks. VIP %s: %s", len(bad), len(status.VIPs), bad[0].Address, bad[0].Failing)
}

// writeHealth prints a table of the host checks and a table of the backends, unless they are empty.
func writeHealth(w io.Writer, status standalone.Status) error {
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	head := "\nHOST CHECKS\tHOST\tPRIORITY\tHEALTH\n"
	for _, vip := range status.VIPs {
		for _, host := range vip.HostChecks {
			fmt.Fprintf(table, "%s%s\t%s\t%d\t%s\n", head, vip.Address, host.Host, host.Priority, describeHealth(host.Health, host.Reason))
			head = ""
		}
	}

	head = "\nBACKENDS HERE\tPORT\tBACKEND\tWEIGHT\tOPEN CONNS\tHEALTH\n"
	for _, vip := range status.VIPs {
		for _, b := range vip.BackendList {
			fmt.Fprintf(table, "%s%s\t%d/%s\t%s\t%d\t%d\t%s\n", head, vip.Address, b.Port, b.Protocol, b.Backend, b.Weight,
				b.OpenConnections, describeHealth(b.Health, b.Reason))
			head = ""
		}
	}

	for _, vip := range status.VIPs {
		if vip.NotifyError != "" {
			fmt.Fprintf(table, "\nThe last notify command for %s did not succeed. %s\n", vip.Address, vip.NotifyError)
		}
	}
	if len(status.CommandErrors) > 0 {
		fmt.Fprintf(table, "\nProblems with commands on this host:\n%s\n", strings.Join(status.CommandErrors, "\n"))
	}
	return table.Flush()
}

func describeHealth(health standalone.Health, reason string) string {
	if reason == "" {
		return string(health)
	}
	return string(health) + ": " + reason
}
