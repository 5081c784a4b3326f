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

const statusLong = `Shows on one screen what Fairlead knows about itself: controllers, speakers, versions, pools,
BGP sessions, peer keepalives, tunnels, and each Service with a problem. Lines with "!" are
problems, and come first. Notes are no problems: for example, a full pool while no Service waits,
or a firewall that may admit the VIPs. The command sends no packet to a VIP, so it knows only the
failures of clients that speakers have seen: kubectl fairlead test tries the path.

End an installation or an upgrade with --wait --ignore-services. Problems of Services, such as one
without pods, are then notes, and only Fairlead's own parts decide the exit status.

The command reads Fairlead's objects, Nodes, Services, Events and EndpointSlices, and the Leases,
ConfigMaps and workloads of Fairlead's namespace. The roles fairlead-on-call have the permissions.
If all heartbeats are late, it tries to create a Lease that exists, to learn whether the API server
refuses writes. That changes nothing.

The exit status is 0 if all is well, 1 after a problem, also if Fairlead is not installed, and 2 if
the state is unknown.`

const statusExample = `  kubectl fairlead status
  kubectl fairlead status --wait --ignore-services --timeout 2m
  kubectl fairlead status -o json | jq '.parts[] | select(.state != "ok")'`

// pollInterval is the least pause of --wait. Each poll lists all Nodes and Services, so a slow one gets a longer
// pause.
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
		Short:   "Shows whether all parts of Fairlead work, and each Service with a problem",
		Long:    statusLong,
		Example: statusExample,
		Args:    cobra.NoArgs,
		RunE:    conn.withReader(o.run),
	}
	addOutputFlag(cmd, &o.output, "json or yaml; empty for text")
	cmd.Flags().BoolVar(&o.all, "all", false, "shorten no list and no message")
	cmd.Flags().BoolVar(&o.wait, "wait", false, "look again until all is well, and print the last result")
	cmd.Flags().BoolVar(&o.ignoreServices, "ignore-services", false,
		"judge only Fairlead itself: problems of Services are notes")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 5*time.Minute, "how long --wait looks again")
	addAllNamespacesFlag(cmd, new(bool), "judge the Services of all namespaces, as without the flag")
	return cmd
}

func (o *statusOptions) run(cmd *cobra.Command, reader *collect.Reader, _ []string) error {
	if o.timeout <= 0 {
		return fmt.Errorf("--timeout=%s: give a positive time, such as 2m", o.timeout)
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

// await reads the status once, or with --wait until all is well. It does not wait for a right that the user lacks.
func (o *statusOptions) await(cmd *cobra.Command, reader *collect.Reader) (explain.Status, error) {
	end := time.Now().Add(o.timeout)
	printed := ""
	for {
		started := time.Now()
		status, refused, err := reader.Status(cmd.Context(), o.ignoreServices)
		if !o.wait || status.Healthy || refused || !time.Now().Before(end) {
			return status, err
		}
		summary := status.Summary
		if err != nil {
			summary = err.Error()
		} else if i := slices.IndexFunc(status.Parts, func(p explain.Part) bool { return len(p.Problems) > 0 }); i >= 0 {
			summary += " The first problem: " + status.Parts[i].Problems[0].String()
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
