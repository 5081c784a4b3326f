package main

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// balancerDemo is the demo of fairlead-lb: two hosts without a cluster behind them.
type balancerDemo struct {
	*scenario.Scenario
	story *story
	hosts map[string]*scenario.Balancer
	text  string // the alive.yaml
}

// balanced are the VIPs of the alive.yaml.
var balanced = []netip.Addr{netip.MustParseAddr("10.87.2.118"), netip.MustParseAddr("fd87::2:118")}

const aliveFile = "/run/alive.yaml"

func (b *balancerDemo) steps() []step {
	return []step{
		{"three web servers, and an alive.yaml like that of keepalived's users", b.showFile},
		{"two hosts start fairlead-lb", b.start},
		{"which host has the addresses, and why", b.showStatus},
		{"the host of an address loses power", b.powerOff},
		{"an address is moved by hand, before work on its host", b.move},
		{"both programs end, and leave nothing behind", b.end},
	}
}

func (b *balancerDemo) showFile(ctx context.Context) (err error) {
	if err := b.AddWebPods(ctx, "web", "n3", "n3", "n3"); err != nil {
		return err
	}
	b.text, err = b.AliveYAML(ctx, "web", balanced[0], balanced[1])
	if err != nil {
		return err
	}
	b.story.quote(b.text)
	return nil
}

func (b *balancerDemo) urls() (out []string) {
	for _, addr := range balanced {
		out = append(out, scenario.URL(addr, 8080))
	}
	return out
}

func (b *balancerDemo) start(ctx context.Context) error {
	probe, err := b.Probe(ctx, "client", cluster.ProbeOptions{}, b.urls()...)
	if err != nil {
		return err
	}
	started := time.Now()
	b.hosts = map[string]*scenario.Balancer{}
	for _, host := range []string{"n1", "n2"} {
		b.story.say("$ lab exec %s fairlead-lb --config %s", host, aliveFile)
		b.hosts[host] = b.StartBalancer(host, aliveFile, b.text)
	}
	if err := scenario.Until(ctx, probe.Up); err != nil {
		return err
	}
	b.story.say("both addresses answer after %d ms", time.Since(started).Milliseconds())
	b.story.figure("first_answer_ms", milliseconds(time.Since(started)))
	_, err = probe.Stop()
	return err
}

// holder waits until one host has a VIP, and returns the host.
func (b *balancerDemo) holder(
	ctx context.Context, vip netip.Addr, not string,
) (holder string, err error) {
	err = scenario.Until(ctx, func() error {
		for host := range b.hosts {
			out, err := b.Output(ctx, host, "ip", "-o", "addr", "show")
			if err == nil && host != not && strings.Contains(out, " "+vip.String()+"/") {
				holder = host
				return nil
			}
		}
		return fmt.Errorf("no host has %s", vip)
	})
	return holder, err
}

func (b *balancerDemo) showStatus(ctx context.Context) error {
	host, err := b.holder(ctx, balanced[0], "")
	if err != nil {
		return err
	}
	for _, command := range []string{"fairlead-lb status", "ipvsadm -Ln"} {
		var output string // the status fails until the other address has a holder, too
		if err := scenario.Until(ctx, func() (err error) {
			output, err = b.Output(ctx, host, "sh", "-c", command)
			return err
		}); err != nil {
			return err
		}
		b.story.show("lab exec "+host+" "+command, output)
	}
	return nil
}

func (b *balancerDemo) powerOff(ctx context.Context) error {
	host, err := b.holder(ctx, balanced[0], "")
	if err != nil {
		return err
	}
	probe, err := b.Probe(ctx, "client", cluster.ProbeOptions{}, b.urls()[0])
	if err != nil {
		return err
	}
	time.Sleep(time.Second) // a second of answers before, to see the gap from its start
	b.story.say("$ lab fault power-off %s", host)
	if err := b.Fault(ctx, cluster.PowerOff, host); err != nil {
		return err
	}
	other, err := b.holder(ctx, balanced[0], host)
	if err != nil {
		return err
	}
	if err := scenario.Until(ctx, probe.Up); err != nil {
		return err
	}
	time.Sleep(time.Second)
	summaries, err := probe.Stop()
	if err != nil {
		return err
	}
	b.story.say("%s moved to %s, longest time without an answer %.0f ms", balanced[0], other,
		summaries[0].LongestGapMS)
	b.story.figure("powered_off_ms", summaries[0].LongestGapMS)
	return b.Fault(ctx, cluster.PowerOn, host)
}

func (b *balancerDemo) move(ctx context.Context) error {
	host, err := b.holder(ctx, balanced[0], "")
	if err != nil {
		return err
	}
	command := fmt.Sprintf("fairlead-lb move %s", balanced[0])
	var output string
	if err := scenario.Until(ctx, func() (err error) { // the other host may still be starting
		output, err = b.Output(ctx, host, "sh", "-c", command)
		return err
	}); err != nil {
		return err
	}
	b.story.show("lab exec "+host+" "+command, output)
	other, err := b.holder(ctx, balanced[0], host)
	if err != nil {
		return err
	}
	b.story.say("%s is on %s now", balanced[0], other)
	return nil
}

func (b *balancerDemo) end(ctx context.Context) error {
	for host, balancer := range b.hosts {
		if err := balancer.Terminate(ctx, syscall.SIGTERM); err != nil {
			return err
		}
		output, err := b.Output(ctx, host, "fairlead-lb", "cleanup")
		if err != nil {
			return err
		}
		b.story.show("lab exec "+host+" fairlead-lb cleanup", output)
	}
	return nil
}
