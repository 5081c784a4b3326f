package track

import (
	"context"
	"encoding/json"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/election/leaseless"
	"github.com/fairlead/fairlead/pkg/model"
)

// failoversOf returns the checks and notify commands that apply to the host with the addresses own, by VIP name.
func failoversOf(file *lbyaml.HostFile, own []netip.Addr) map[string]lbyaml.Failover {
	out := map[string]lbyaml.Failover{}
	for vip, failover := range file.Failovers {
		if !lbyaml.HostFilter(file.Order[vip]).Includes(own) {
			continue
		}
		failover.Checks = slices.DeleteFunc(slices.Clone(failover.Checks),
			func(c lbyaml.HostCheck) bool { return !c.Hosts.Includes(own) })
		failover.Notify = slices.DeleteFunc(slices.Clone(failover.Notify),
			func(n lbyaml.Notification) bool { return !n.Hosts.Includes(own) })
		out[vip] = failover
	}
	return out
}

// Checks runs the checks of this host. Equal checks of several VIPs run once. Several goroutines may call the methods.
type Checks struct {
	report  func(map[string]leaseless.Report)
	changed chan struct{}

	mu      sync.Mutex
	vips    map[string]checkedVIP
	runners map[string]*runner // keyed by the JSON encoding of the lbyaml.Probe
}

type checkedVIP struct {
	priority int // the configured priority, before the checks' weights are applied
	required bool
	checks   []usedCheck
}

type usedCheck struct {
	name   string
	weight int
	runner *runner
}

func (c usedCheck) hasFoundFault() bool {
	return c.weight == 0 && c.runner.verdict.fails() && !c.runner.verdict.notStarted
}

// runner runs one host check periodically. Checks with the same lbyaml.Probe share a runner.
type runner struct {
	name    string // the name of the first check that uses this runner, for the log
	probe   lbyaml.Probe
	verdict Verdict
	stop    context.CancelFunc // nil until Run has started the runner
}

// NewChecks returns a new Checks. Whenever a result changes, Checks calls the function report with the results of all
// VIPs, keyed by VIP name.
func NewChecks(report func(map[string]leaseless.Report)) *Checks {
	return &Checks{report: report, changed: make(chan struct{}, 1)}
}

// Set replaces the checks with those that the file has for the host with the addresses own. Unchanged checks keep
// running, and keep their results.
func (c *Checks) Set(file *lbyaml.HostFile, own []netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()

	before := c.runners
	c.runners = map[string]*runner{}
	c.vips = map[string]checkedVIP{}
	for name, failover := range failoversOf(file, own) {
		vip := checkedVIP{priority: priorityOf(failover, own), required: failover.RequireChecks}
		for _, check := range failover.Checks {
			vip.checks = append(vip.checks, usedCheck{check.Name, check.Weight, c.ensureRunner(check, before)})
		}
		c.vips[name] = vip
	}

	for key, r := range before {
		if c.runners[key] == nil && r.stop != nil {
			r.stop()
		}
	}

	c.publish()
	model.Wake(c.changed)
}

func priorityOf(failover lbyaml.Failover, own []netip.Addr) int {
	for _, addr := range own {
		if priority, found := failover.Priorities[addr]; found {
			return priority
		}
	}
	return leaseless.DefaultPriority
}

// ensureRunner returns the runner for a check. If an equal check already has a runner, in the current configuration or
// in the previous one (the map before), that runner is reused. The caller holds the lock.
func (c *Checks) ensureRunner(check lbyaml.HostCheck, before map[string]*runner) *runner {
	text, _ := json.Marshal(check.Probe) // cannot fail: a Probe has only strings and numbers
	key := string(text)
	if before[key] != nil {
		c.runners[key] = before[key]
	} else if c.runners[key] == nil {
		c.runners[key] = &runner{name: check.Name, probe: check.Probe}
	}
	return c.runners[key]
}

// Run runs the checks until the context ends.
func (c *Checks) Run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.changed:
		}

		c.mu.Lock()
		for _, r := range c.runners {
			if r.stop == nil {
				running, stop := context.WithCancel(ctx)
				r.stop = stop
				work.Go(func() { c.repeat(running, r) })
			}
		}
		c.mu.Unlock()
	}
}

// repeat runs a probe at its interval. A slow run delays the next one.
func (c *Checks) repeat(ctx context.Context, r *runner) {
	logger := klog.FromContext(ctx).WithValues("check", r.name)
	ticker := time.NewTicker(r.probe.Interval)
	defer ticker.Stop()
	for {
		output, err := probeOnce(ctx, r.probe)
		if ctx.Err() != nil {
			return
		}
		c.record(logger, r, output, err)
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

func (c *Checks) record(logger klog.Logger, r *runner, output string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := r.verdict
	if last.Known && errors.Is(err, healthcheck.ErrNotMade) {
		logger.Error(err, "Cannot run host check, keeping its previous result")
		return
	}
	r.verdict = last.after(r.probe, output, err)
	if last.Known && last.Failure == r.verdict.Failure {
		return
	}
	c.publish()
	if r.verdict.fails() {
		logger.Info("Host check failed", "reason", r.verdict.Failure, "output", output)
	} else {
		logger.Info("Host check passed")
	}
}

// publish passes the current results of all VIPs to c.report. The caller holds the lock.
func (c *Checks) publish() {
	reports := make(map[string]leaseless.Report, len(c.vips))
	for name, vip := range c.vips {
		reports[name] = vip.report()
	}
	c.report(reports)
}

// report computes the host's priority and fault state for a VIP. It applies the checks' weights as keepalived.conf(5)
// describes for vrrp_script.
func (v checkedVIP) report() leaseless.Report {
	out := leaseless.Report{Priority: v.priority, Required: v.required}
	for _, check := range v.checks {
		switch verdict := check.runner.verdict; {
		case !verdict.Known:
			out.Pending = true
		case !verdict.fails():
			out.Priority += max(check.weight, 0)
		default:
			out.Priority += min(check.weight, 0)
			if !out.Fault {
				out.Failure = "check " + check.name + " fails: " + verdict.Failure
				out.Fault = check.weight == 0
			}
		}
	}

	out.Untested = out.Fault && !slices.ContainsFunc(v.checks, usedCheck.hasFoundFault)
	out.Priority = min(max(out.Priority, 1), 255)
	return out
}

// Result is the name and the current state of a host check.
type Result struct {
	Name string
	Verdict
}

// Results lists the checks of a VIP on this host.
func (c *Checks) Results(vip string) (results []Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, check := range c.vips[vip].checks {
		results = append(results, Result{check.name, check.runner.verdict})
	}
	return results
}

// Priority returns the priority of this host for a VIP, with the weights of its checks.
func (c *Checks) Priority(vip string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if found, exists := c.vips[vip]; exists {
		return found.report().Priority
	}
	return leaseless.DefaultPriority
}

// Failing counts the checks that fail.
func (c *Checks) Failing() (count int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.runners {
		if r.verdict.fails() {
			count++
		}
	}
	return count
}
