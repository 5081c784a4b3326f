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

// requestCount is the number of requests to each address. It is high enough to reach every
// backend.
const requestCount = 12

func (p *clusterDemo) sendRequests(ctx context.Context) error {
	for _, url := range scenario.URLs(p.vips) {
		servers := map[string]int{}
		var last string
		for range requestCount {
			answer, err := p.Output(ctx, "client", "curl", "-s", "--max-time", "2", url)
			if err != nil {
				return err
			}
			name, _, _ := strings.Cut(answer, " ")
			servers[name]++
			last = answer
		}
		p.story.show("curl "+url, last+"   (backend, and the address it saw)")
		p.story.say("%d answers: %v", requestCount, servers)
		if len(servers) != 2 {
			return fmt.Errorf("%s was answered by %v, not by both backends", url, servers)
		}
	}
	return nil
}

func (p *clusterDemo) showHolders(ctx context.Context) error {
	for _, addr := range p.vips {
		if _, err := p.Holder(ctx, addr, ""); err != nil {
			return err
		}
	}
	for _, args := range [][]string{
		{"get", "vips"},
		{"get", "vippools"},
		{"-n", scenario.SystemNamespace, "get", "leases"},
	} {
		if err := p.story.kubectl(ctx, args...); err != nil {
			return err
		}
	}
	node, err := p.Holder(ctx, p.vips[0], "")
	if err != nil {
		return err
	}
	for _, command := range []string{
		"ip -br addr show eth0", "ipvsadm -Ln",
		"nft list table inet fairlead | grep -B1 " + p.vips[0].String(),
	} {
		output, err := p.Output(ctx, node, "sh", "-c", command)
		if err != nil {
			return err
		}
		p.story.show("lab exec "+node+" "+command, output)
	}
	return nil
}

// killSpeaker kills the speaker of the first VIP's holder, and restarts it after the takeover.
func (p *clusterDemo) killSpeaker(ctx context.Context) error {
	node, err := p.Holder(ctx, p.vips[0], "")
	if err != nil {
		return err
	}
	gap, err := p.injectFault(ctx, cluster.KillSpeaker, node)
	if err != nil {
		return err
	}
	p.story.figure("killed_speaker_ms", gap)
	if err := p.Fault(ctx, cluster.StartSpeaker, node); err != nil {
		return err
	}
	return scenario.Until(ctx, func() error { return p.CheckHeartbeat(ctx, node) })
}

// holders is a table of the VIPs without the long names of IPv6 addresses.
var holders = []string{
	"get", "vips", "-o", "custom-columns=ADDRESS:.spec.address,NODE:.status.node",
}

// powerOff switches off a holder other than the node with the web servers. A connection that the
// client opened before must go on.
func (p *clusterDemo) powerOff(ctx context.Context) error {
	var node string
	var held netip.Addr
	for _, addr := range p.vips {
		holder, err := p.Holder(ctx, addr, "")
		if err != nil {
			return err
		}
		if holder != p.podsOn {
			node, held = holder, addr
		}
	}
	if node == "" {
		return fmt.Errorf("node %s, where the web servers are, holds every VIP: %v",
			p.podsOn, p.vips)
	}
	open := p.connect(ctx, held)
	before, err := open.ask()
	if err != nil {
		return err
	}
	if err := p.story.kubectl(ctx, holders...); err != nil {
		return err
	}
	gap, err := p.injectFault(ctx, cluster.PowerOff, node)
	if err != nil {
		return err
	}
	if err := p.story.kubectl(ctx, holders...); err != nil {
		return err
	}
	p.story.picture = false
	after, err := open.ask()
	if err != nil || after != before {
		return fmt.Errorf("a connection to %s was answered by %q, and then by %q: %w", held, before,
			after, err)
	}
	pod, client, _ := strings.Cut(after, " ")
	p.story.say("the client's connection from before goes on: pod %s still answers, and sees the "+
		"client, %s", pod, client)
	p.story.figure("powered_off_ms", gap)
	return p.Fault(ctx, cluster.PowerOn, node)
}

// injectFault causes a fault on a node while a client sends requests. It waits until other nodes
// hold the node's VIPs and the VIPs answer. It returns the longest time without an answer in
// milliseconds.
func (p *clusterDemo) injectFault(
	ctx context.Context, fault cluster.FaultKind, node string,
) (float64, error) {
	var hit []netip.Addr
	for _, addr := range p.vips {
		holder, err := p.Holder(ctx, addr, "")
		if err != nil {
			return 0, err
		}
		if holder == node {
			hit = append(hit, addr)
		}
	}
	probe, err := p.Probe(ctx, "client", cluster.ProbeOptions{}, scenario.URLs(hit)...)
	if err != nil {
		return 0, err
	}
	time.Sleep(time.Second) // a second of answers before, to see the gap from its start
	p.story.say("$ lab fault %s %s        (it holds %v)", fault, node, hit)
	if err := p.Fault(ctx, fault, node); err != nil {
		return 0, err
	}
	for _, addr := range hit {
		holder, err := p.Holder(ctx, addr, node)
		if err != nil {
			return 0, err
		}
		p.story.say("%s moved to %s", addr, holder)
	}
	if err := scenario.Until(ctx, probe.Up); err != nil {
		return 0, err
	}
	time.Sleep(time.Second)
	summaries, err := probe.Stop()
	if err != nil {
		return 0, err
	}
	longest := 0.0
	for _, summary := range summaries {
		p.story.say("%s  (■ answered, · silent, each 0.1 s)", timeline(probe.Events(), summary))
		p.story.say("%s: %d of %d requests answered, longest time without an answer %.0f ms",
			summary.URL, summary.Answered, summary.Sent, summary.LongestGapMS)
		longest = max(longest, summary.LongestGapMS)
	}
	return longest, nil
}

func (p *clusterDemo) deleteService(ctx context.Context) error {
	started := time.Now()
	if _, err := kubectl(ctx, "", "delete", "service", "web"); err != nil {
		return err
	}
	if err := p.Gone(ctx, p.vips...); err != nil {
		return err
	}
	p.story.figure("gone_ms", milliseconds(time.Since(started)))
	names := make([]string, 0, len(p.vips))
	for _, addr := range p.vips {
		names = append(names, addr.String())
	}
	slices.Sort(names)
	p.story.say("%s: no VIP object, no holder Lease, and on no node an address, an IPVS service "+
		"or an nftables element",
		strings.Join(names, " and "))
	return p.story.kubectl(ctx, "get", "vippools")
}
