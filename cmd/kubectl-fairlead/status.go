package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

const statusLong = `Show the health of Fairlead on one screen: controllers, speakers, versions,
pools, BGP sessions, keepalives between speakers, tunnels, and every Service
that has a problem. Problems are marked with "!" and listed first. Notes are
only for information, for example a full pool that no Service is waiting for.
The command does not send traffic to VIPs, so it only knows about client
failures that the speakers have seen. To test connectivity, use
kubectl fairlead test.

To wait for an installation or upgrade to finish, use --wait --ignore-services.
Problems of Services, such as missing pods, then count as notes and do not
affect the exit status.

The part Reboots appears while a node is cordoned, has the maintenance label, or
finishes the connections of VIPs that have left. It names each of these nodes
that must not reboot yet, or that could not be checked. This does not affect the
exit status or --wait. In the JSON output, a node may reboot only if its entry
in "reboots" has "mayReboot": true. Pods are not checked, so drain the node too.

The command reads Fairlead's objects, Nodes, Services, Events and
EndpointSlices, and the Leases, ConfigMaps and workloads in Fairlead's
namespace. The fairlead-on-call roles grant these permissions. If all speaker
heartbeats are late and you are allowed to create Leases, the command checks
whether the API server rejects writes by trying to create a Lease that already
exists. This does not change anything.

The exit status is 0 if there is no problem, 1 if there is a problem or Fairlead
is not installed, and 2 if the state is unknown.`

const statusExample = `  # List all known problems
  kubectl fairlead status

  # Wait until an installation or upgrade has finished
  kubectl fairlead status --wait --ignore-services --timeout 2m

  # Succeed only if the drained node n1 may reboot
  kubectl fairlead status -o json | jq -en 'input | any(.reboots[]; .node == "n1" and .mayReboot)'

  # Select the parts that are not healthy
  kubectl fairlead status -o json | jq '.parts[] | select(.state != "ok")'`

// pollInterval is the minimum pause between two polls of --wait. Each poll lists all Nodes and Services, so the pause
// grows if a poll is slow.
const pollInterval = time.Second

type statusOptions struct {
	output    string
	all, wait bool
	timeout   time.Duration

	ignoreServices bool
}

func statusCommand(conn *connection) *cobra.Command {
	var o statusOptions
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show the health of Fairlead, and all Services with a problem",
		Long:    statusLong,
		Example: statusExample,
		Args:    cobra.NoArgs,
		RunE:    conn.withReader(o.run),
	}
	addOutputFlag(cmd, &o.output, "output format: json or yaml; if empty, text")
	cmd.Flags().BoolVar(&o.all, "all", false, "show complete lists and messages instead of shortening them")
	cmd.Flags().BoolVar(&o.wait, "wait", false, "wait until there is no problem or --timeout expires, then print the result")
	cmd.Flags().BoolVar(&o.ignoreServices, "ignore-services", false,
		"check only Fairlead's own components, so that problems of Services are listed but do not cause a failure")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 5*time.Minute, "how long to wait with --wait")
	addAllNamespacesFlag(cmd, new(bool), "check Services in all namespaces, which is also the default")
	return cmd
}

func (o *statusOptions) run(cmd *cobra.Command, reader *collect.Reader, _ []string) error {
	if o.timeout <= 0 {
		return fmt.Errorf("invalid --timeout=%s: must be a positive duration, such as 2m", o.timeout)
	}
	status, err := o.await(cmd, reader)
	if err != nil {
		return err
	}
	err = printResult(cmd.OutOrStdout(), o.output, status, func(w io.Writer) error { return status.Write(w, o.all) })
	switch {
	case err != nil || status.Healthy:
		return err
	case len(status.PartsWithProblems()) > 0:
		return &exitError{status: statusUnhealthy}
	}
	return &exitError{status: statusError}
}

// await reads the status once, or with --wait until it is healthy or the timeout expires. It stops waiting if the user
// is missing a permission, because retrying would not help.
func (o *statusOptions) await(cmd *cobra.Command, reader *collect.Reader) (explain.Status, error) {
	end := time.Now().Add(o.timeout)
	printed := ""
	for {
		started := time.Now()
		status, refused, err := reader.Status(cmd.Context(), o.ignoreServices)
		isFinal := status.Healthy || refused
		if !o.wait || isFinal || !time.Now().Before(end) {
			return status, err
		}

		summary := status.Summary
		if err != nil {
			summary = err.Error()
		} else if i := slices.IndexFunc(status.Parts, func(p explain.Part) bool { return len(p.Problems) > 0 }); i >= 0 {
			summary += " First problem: " + status.Parts[i].Problems[0].String()
		}
		if summary != printed {
			printed = summary
			fmt.Fprintln(cmd.ErrOrStderr(), "Waiting.", printable.Line(summary))
		}

		select {
		case <-cmd.Context().Done():
			return status, cmd.Context().Err()
		case <-time.After(min(max(pollInterval, 2*time.Since(started)), time.Until(end))):
		}
	}
}
