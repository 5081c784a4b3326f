package scenario

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// commandTimeout limits a command that should end by itself. The slowest is the scan of all TCP ports.
const commandTimeout = 10 * time.Minute

// withDefaultTimeout adds a deadline to a context that has none.
func withDefaultTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeoutCause(ctx, timeout, fmt.Errorf("waited %v", timeout))
}

// Fault injects or ends a fault. If the Scenario is Settled, a fault that starts kube-proxy returns when kube-proxy is ready.
func (s *Scenario) Fault(ctx context.Context, kind cluster.FaultKind, target string) error {
	if !s.WaitsForReady {
		return s.Cluster.Fault(ctx, kind, target)
	}
	ctx, cancel := withDefaultTimeout(ctx, Timeout)
	defer cancel()
	if err := s.Cluster.Fault(ctx, kind, target); err != nil {
		return fmt.Errorf("fault %s %s: %w", kind, target, err)
	}
	switch kind {
	case cluster.PowerOn, cluster.Heal, cluster.StartKubeProxy, cluster.RestartKubeProxy:
		return s.WaitForKubeProxy(ctx, target)
	default:
		return nil
	}
}

// WaitForKubeProxy waits until kube-proxy is healthy on a node, if the node runs kube-proxy. Before that, kube-proxy may
// still empty the IPVS table.
func (s *Scenario) WaitForKubeProxy(ctx context.Context, node string) error {
	processes, err := s.Processes(ctx)
	if err != nil || !slices.ContainsFunc(processes, func(p cluster.Process) bool { return p.Name == "kube-proxy-"+node }) {
		return err
	}
	return Until(ctx, func() error { return s.CheckKubeProxy(ctx, node) })
}

// Probe starts a probe. If the Scenario is Settled, Probe returns when a first request to each URL has succeeded or failed.
func (s *Scenario) Probe(ctx context.Context, host string, options cluster.ProbeOptions, urls ...string) (*cluster.Probe, error) {
	probe, err := s.Cluster.Probe(ctx, host, options, urls...)
	if err != nil || !s.WaitsForReady {
		return probe, err
	}
	return probe, Until(ctx, probe.Started)
}

// Output runs a command and returns its standard output. If the Scenario is Settled, the command has a deadline.
func (s *Scenario) Output(ctx context.Context, host string, command ...string) (string, error) {
	if !s.WaitsForReady {
		return s.Cluster.Output(ctx, host, command...)
	}
	ctx, cancel := withDefaultTimeout(ctx, commandTimeout)
	defer cancel()
	return s.Cluster.Output(ctx, host, command...)
}

// Exec runs a command. If the Scenario is Settled, the command has a deadline, unless the caller controls it by signals or
// by its input.
func (s *Scenario) Exec(ctx context.Context, host string, stdio cluster.Stdio, command ...string) error {
	if !s.WaitsForReady || stdio.Signals != nil || stdio.In != nil {
		return s.Cluster.Exec(ctx, host, stdio, command...)
	}
	ctx, cancel := withDefaultTimeout(ctx, commandTimeout)
	defer cancel()
	if err := s.Cluster.Exec(ctx, host, stdio, command...); err != nil {
		return fmt.Errorf("%s on %s: %w", strings.Join(command, " "), host, err)
	}
	return nil
}
