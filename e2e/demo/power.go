package main

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// holders is a table of the VIPs without the long names of IPv6 addresses.
var holders = []string{
	"get", "vips", "-o", "custom-columns=ADDRESS:.spec.address,NODE:.status.node",
}

// powerOff switches off the worst node: it has an address, a pod, the API server that all use, and etcd's leader. A
// connection that the client opened to another pod must go on.
func (p *clusterDemo) powerOff(ctx context.Context) error {
	held := p.vips[0]
	node, err := p.Holder(ctx, held, "")
	if err != nil {
		return err
	}
	if err := p.Fault(ctx, cluster.LeadStore, node); err != nil {
		return err
	}
	if err := p.PinAPI(ctx, node); err != nil {
		return err
	}
	doomed := fmt.Sprintf("web-%d", slices.Index(p.nodes, node)+1)
	open, before, err := p.connectBeside(ctx, held, doomed)
	if err != nil {
		return err
	}
	p.story.say("%s has %s, pod %s, the API server that all speakers use, and etcd's leader", node, held, doomed)
	if err := p.story.kubectl(ctx, holders...); err != nil {
		return err
	}
	seen, err := p.injectFault(ctx, cluster.PowerOff, node)
	if err != nil {
		return err
	}
	if err := p.story.kubectl(ctx, holders...); err != nil {
		return err
	}
	p.story.picture = false
	after, err := open.ask()
	if err != nil || after != before {
		return fmt.Errorf("a connection to %s was answered by %q, and then by %q: %w", held, before, after, err)
	}
	pod, client, _ := strings.Cut(after, " ")
	p.story.say("the client's connection from before goes on: pod %s still answers, and sees the client, %s", pod, client)
	p.story.figure("powered_off_ms", seen.gap)
	p.story.figure("failed_requests", float64(seen.failed))
	p.story.figure("failed_for_ms", seen.failedFor)
	return p.Fault(ctx, cluster.PowerOn, node)
}

// connectBeside opens a connection to any pod but one, and returns its first answer.
func (p *clusterDemo) connectBeside(ctx context.Context, addr netip.Addr, pod string) (*connection, string, error) {
	for {
		open := p.connect(ctx, addr)
		answer, err := open.ask()
		if err != nil || !strings.HasPrefix(answer, pod+" ") {
			return open, answer, err
		}
	}
}

// damage is what a client saw of a fault, at all addresses. Times are the longest, in milliseconds.
type damage struct {
	failed         int
	gap, failedFor float64
}

// watched is how long a client goes on after a fault, at least.
const watched = 4 * time.Second

// injectFault causes a fault on a node while a client sends requests to all addresses. It waits until other nodes
// hold the node's VIPs and the VIPs answer.
func (p *clusterDemo) injectFault(ctx context.Context, fault cluster.FaultKind, node string) (damage, error) {
	var hit []netip.Addr
	for _, addr := range p.vips {
		holder, err := p.Holder(ctx, addr, "")
		if err != nil {
			return damage{}, err
		}
		if holder == node {
			hit = append(hit, addr)
		}
	}
	probe, err := p.Probe(ctx, "client", cluster.ProbeOptions{Slice: cell}, scenario.URLs(p.vips)...)
	if err != nil {
		return damage{}, err
	}
	time.Sleep(time.Second) // a second of answers before, to see the gap from its start
	p.story.say("$ lab fault %s %s        (it holds %v)", fault, node, hit)
	end := time.Now().Add(watched)
	if err := p.Fault(ctx, fault, node); err != nil {
		return damage{}, err
	}
	for _, addr := range hit {
		holder, err := p.Holder(ctx, addr, node)
		if err != nil {
			return damage{}, err
		}
		p.story.say("%s moved to %s", addr, holder)
	}
	if err := scenario.Until(ctx, probe.Up); err != nil {
		return damage{}, err
	}
	time.Sleep(max(time.Second, time.Until(end)))
	summaries, err := probe.Stop()
	if err != nil {
		return damage{}, err
	}
	return p.tell(summaries), nil
}

// tell prints what a client saw.
func (p *clusterDemo) tell(summaries []cluster.ProbeSummary) (seen damage) {
	for _, summary := range summaries {
		p.story.say("%s  (%s)", timeline(summary.Slices), legend)
		p.story.say("%s: %d of %d requests failed, within %.0f ms; longest time without an answer %.0f ms",
			summary.URL, summary.Failed, summary.Sent, summary.FailedForMS, summary.LongestGapMS)
		seen.failed += summary.Failed
		seen.gap, seen.failedFor = max(seen.gap, summary.LongestGapMS), max(seen.failedFor, summary.FailedForMS)
	}
	return seen
}
