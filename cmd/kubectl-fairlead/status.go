package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model/printable"
	"github.com/fairlead/fairlead/pkg/version"
)

const statusLong = `Shows on one screen what Fairlead knows about itself: controllers, speakers, versions, pools,
BGP sessions, liveness probes, tunnels, and each Service with a problem. Lines with "!" are
problems, and come first. Notes are no problems: for example, a full pool while no Service waits,
or a firewall that may admit the VIPs. The command sends no packet to a VIP, so it does not know
whether clients get answers: see kubectl fairlead test.

End an installation or an upgrade with --wait --ignore-services. Problems of Services, such as one
without pods, are then notes, and only Fairlead's own parts decide the exit status.

The command reads Fairlead's objects, Nodes, Services, Events and EndpointSlices, and the Leases,
Pods, Deployments and DaemonSets of Fairlead's namespace. The roles fairlead-on-call have the rights.

The exit status is 0 if all is well, 1 after a problem, also if Fairlead is not installed, and 2 if
the state is unknown.`

const statusExample = `  kubectl fairlead status
  kubectl fairlead status --wait --ignore-services --timeout 2m
  kubectl fairlead status -o json | jq '.parts[] | select(.state != "ok")'`

// lookEvery is the least pause of --wait. Each look lists all Nodes and Services, so a slow look gets a
// longer pause.
const lookEvery = time.Second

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
		RunE:    func(cmd *cobra.Command, _ []string) error { return o.run(cmd, conn) },
	}
	conn.addFlags(cmd.Flags())
	cmd.Flags().StringVarP(&o.output, "output", "o", "", "json or yaml; empty for text")
	cmd.Flags().BoolVar(&o.all, "all", false, "shorten no list and no message")
	cmd.Flags().BoolVar(&o.wait, "wait", false, "look again until all is well, and print the last result")
	cmd.Flags().BoolVar(&o.ignoreServices, "ignore-services", false,
		"judge only Fairlead itself: problems of Services are notes")
	cmd.Flags().DurationVar(&o.timeout, "timeout", 5*time.Minute, "how long --wait looks again")
	return cmd
}

func (o statusOptions) run(cmd *cobra.Command, conn *connection) error {
	if err := checkOutput(o.output); err != nil {
		return err
	}
	if o.timeout <= 0 {
		return fmt.Errorf("--timeout=%s: give a positive time, such as 2m", o.timeout)
	}
	if err := conn.connect(); err != nil {
		return err
	}
	status, err := o.await(cmd, conn)
	switch {
	case err != nil:
		return err
	case o.output == "":
		err = status.Write(cmd.OutOrStdout(), o.all)
	default:
		err = encode(cmd.OutOrStdout(), status, o.output)
	}
	switch {
	case err != nil || status.Healthy:
		return err
	case len(status.Troubled()) > 0:
		return &exitError{status: statusUnhealthy}
	}
	return &exitError{status: statusError}
}

// await looks once, or with --wait until all is well. Waiting brings no missing right.
func (o statusOptions) await(cmd *cobra.Command, conn *connection) (explain.Status, error) {
	for end, told := time.Now().Add(o.timeout), ""; ; {
		started, s := time.Now(), surveyor{connection: conn}
		status, err := s.look(cmd.Context(), o.ignoreServices)
		if !o.wait || status.Healthy || s.refused || !time.Now().Before(end) {
			return status, err
		}
		news := status.Summary
		if err != nil {
			news = err.Error()
		}
		if news != told {
			told = news
			fmt.Fprintln(cmd.ErrOrStderr(), "Waiting.", printable.Line(news))
		}
		select {
		case <-cmd.Context().Done():
			return status, cmd.Context().Err()
		case <-time.After(min(max(lookEvery, 2*time.Since(started)), time.Until(end))):
		}
	}
}

// surveyor reads an installation once.
type surveyor struct {
	*connection
	facts   explain.Facts
	in      explain.Installation
	refused bool // the caller lacks a right
}

// lookTimeout limits a look, so that a silent API server does not outlast --timeout for long.
const lookTimeout = time.Minute

func (s *surveyor) look(ctx context.Context, ignoreServices bool) (explain.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	s.in = explain.Installation{Namespace: s.systemNamespace, Plugin: version.String(), IgnoreServices: ignoreServices}
	// Services come before VIPs, and VIPs before Leases, as in the way of a change: an object that a
	// later list lacks would look like a problem.
	services, err := s.clients.Core.CoreV1().Services(metav1.NamespaceAll).List(ctx, metav1.ListOptions{})
	if answer := apierrors.APIStatus(nil); err != nil && (!errors.As(err, &answer) || apierrors.IsUnauthorized(err)) {
		s.refused = apierrors.IsUnauthorized(err)
		return explain.Status{}, fmt.Errorf("ask the API server: %w", err)
	}
	if s.read("services", err) {
		s.in.Services = present(services.Items)
	}
	local, err := s.readVIPs(ctx, &s.facts)
	if s.read("vips", err) || apierrors.IsNotFound(err) {
		s.facts.VIPs = present(s.facts.VIPs)
	}
	if local {
		s.read("endpointslices", s.readSlices(ctx, &s.facts))
	}
	if err := s.readPools(ctx, &s.facts); !s.read("vippools", err) && apierrors.IsNotFound(err) {
		s.facts.Pools = map[string]*v1alpha1.VIPPool{}
	}
	switch peers, err := s.clients.Fairlead.FairleadV1alpha1().BGPPeers().List(ctx, metav1.ListOptions{}); {
	case s.read("bgppeers", err):
		s.in.Peers = present(peers.Items)
	case apierrors.IsNotFound(err):
		s.in.Peers = []v1alpha1.BGPPeer{}
	}
	s.read("nodes", s.readNodes(ctx, &s.facts))
	s.read("events", s.readNodeEvents(ctx, &s.facts))
	s.readWorkloads(ctx)
	s.facts.Now = s.now()
	s.read("leases", s.readLeases(ctx, &s.facts))
	s.readLeader(ctx)
	return explain.Survey(s.facts, s.in), nil
}

func (s *surveyor) readLeader(ctx context.Context) {
	switch lease, err := s.clients.Core.CoordinationV1().Leases(s.systemNamespace).Get(ctx, "fairlead-controller",
		metav1.GetOptions{}); {
	case apierrors.IsNotFound(err):
		s.in.Leader = &coordinationv1.Lease{}
	case s.read("leases", err):
		s.in.Leader = lease
	}
}

// ownWorkloads selects the workloads of Fairlead.
var ownWorkloads = metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=fairlead"}

func (s *surveyor) readDeployments(ctx context.Context) {
	if list, err := s.clients.Core.AppsV1().Deployments(s.systemNamespace).List(ctx, ownWorkloads); s.read("deployments", err) {
		s.in.Deployments = present(list.Items)
	}
}

func (s *surveyor) readWorkloads(ctx context.Context) {
	s.readDeployments(ctx)
	if list, err := s.clients.Core.AppsV1().DaemonSets(s.systemNamespace).List(ctx, ownWorkloads); s.read("daemonsets", err) {
		s.in.DaemonSets = present(list.Items)
	}
	if list, err := s.clients.Core.CoreV1().Pods(s.systemNamespace).List(ctx, ownWorkloads); s.read("pods", err) {
		s.in.Pods = list.Items
	}
}

// read reports whether a request succeeded, and notes a failure.
func (s *surveyor) read(resource string, err error) bool {
	switch {
	case err == nil:
		return true
	case apierrors.IsNotFound(err):
		s.in.Undefined = append(s.in.Undefined, resource)
	case apierrors.IsForbidden(err):
		s.refused = true
		noteUnread(&s.facts, err, "the roles fairlead-on-call have the right")
	default:
		noteUnread(&s.facts, fmt.Errorf("read %s: %w", resource, err), "try again")
	}
	return false
}

// present returns a list that is not nil.
func present[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
