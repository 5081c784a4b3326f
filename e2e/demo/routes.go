package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// routedDemo is the demo of one address through all nodes.
type routedDemo struct {
	*scenario.Scenario
	story  *story
	nodes  []string
	router *scenario.Router
	vips   []netip.Addr
}

// routedManifest has the AS number and the network of docs/tasks/bgp.md. A place holder stands for the
// router's address.
const routedManifest = `apiVersion: fairlead.dev/v1alpha1
kind: BGPPeer
metadata: {name: fabric}
spec: {localASN: 64512, addresses: ["ROUTER"], bfd: true}
---
apiVersion: fairlead.dev/v1alpha1
kind: VIPPool
metadata: {name: edge}
spec: {addresses: [198.51.100.0/26, "fd51::/120"], announce: [BGP], reuseDelaySeconds: 0}
`

func (r *routedDemo) steps() []step {
	return []step{
		{"two objects: the sessions with the router, and a pool", r.createObjects},
		{"the router gets the configuration that the plugin prints", r.startRouter},
		{"a Service: all nodes announce its addresses", r.createService},
		{"a client behind the router: its connections enter through all nodes", r.sendRequests},
		{"a node loses power", r.powerOff},
		{"the Service is deleted, and the router forgets its addresses", r.deleteService},
	}
}

func (r *routedDemo) createObjects(ctx context.Context) (err error) {
	r.nodes, err = r.Nodes(ctx)
	if err != nil {
		return err
	}
	hosts, err := r.Hosts(ctx)
	if err != nil {
		return err
	}
	text := routedManifest
	for _, host := range hosts {
		if host.Name == "router" {
			text = strings.Replace(text, "ROUTER", host.Addresses[0].String(), 1)
		}
	}
	r.story.quote(text)
	_, err = kubectl(ctx, text, "apply", "-f", "-")
	return err
}

func (r *routedDemo) startRouter(ctx context.Context) error {
	command := []string{"fairlead", "router-config", "--asn", "64513"}
	config, err := kubectl(ctx, "", command...)
	if err != nil {
		return err
	}
	r.story.show("kubectl "+strings.Join(command, " "), config)
	r.router, err = r.StartRouter(ctx, "router", config)
	if err != nil {
		return err
	}
	if err := scenario.Until(ctx, func() error {
		out, err := kubectl(ctx, "", "get", "bgppeers.fairlead.dev")
		if want := fmt.Sprintf("%d/%[1]d", len(r.nodes)); err == nil && !strings.Contains(out, want) {
			err = errors.New("some sessions are not established:\n" + out)
		}
		return err
	}); err != nil {
		return err
	}
	return r.story.kubectl(ctx, "get", "bgppeers.fairlead.dev")
}

func (r *routedDemo) createService(ctx context.Context) error {
	if err := r.AddWebPods(ctx, "web", r.nodes[0], r.nodes[1]); err != nil {
		return err
	}
	if _, err := r.CreateService(ctx, scenario.Service("web")); err != nil {
		return err
	}
	var err error
	r.vips, err = r.Addresses(ctx, "web", 2)
	if err != nil {
		return err
	}
	if err := r.router.WaitForHops(ctx, len(r.nodes), r.vips...); err != nil {
		return err
	}
	if err := r.story.kubectl(ctx, "get", "vips"); err != nil {
		return err
	}
	return r.showRoute(ctx)
}

// showRoute prints the router's route to the first address.
func (r *routedDemo) showRoute(ctx context.Context) error {
	command := "ip route show " + r.vips[0].String()
	out, err := r.Output(ctx, "router", "sh", "-c", command)
	if err != nil {
		return err
	}
	r.story.show("lab exec router "+command, out)
	return nil
}

func (r *routedDemo) sendRequests(ctx context.Context) error {
	url := scenario.URL(r.vips[0], 80)
	const count = 60
	var answer string
	entered, err := r.CountByEntryNode(ctx, r.vips[0], r.nodes, func() (err error) {
		for i := 0; i < count && err == nil; i++ {
			answer, err = r.Output(ctx, "far", "curl", "-s", "--max-time", "2", url)
		}
		return err
	})
	if err != nil {
		return err
	}
	r.story.show("curl "+url, answer+"   (backend, and the address it saw)")
	r.story.say("%d connections entered the cluster: %s", count, tally(entered))
	return nil
}

func (r *routedDemo) powerOff(ctx context.Context) error {
	probe, err := r.Probe(ctx, "far", cluster.ProbeOptions{}, scenario.URLs(r.vips)...)
	if err != nil {
		return err
	}
	time.Sleep(time.Second) // a second of answers before the fault
	node := r.nodes[len(r.nodes)-1]
	r.story.say("$ lab fault power-off %s", node)
	started := time.Now()
	if err := r.Fault(ctx, cluster.PowerOff, node); err != nil {
		return err
	}
	if err := r.router.WaitForHops(ctx, len(r.nodes)-1, r.vips...); err != nil {
		return err
	}
	r.story.say("the router forgot the node after %d ms", time.Since(started).Milliseconds())
	r.story.figure("forgotten_ms", milliseconds(time.Since(started)))
	time.Sleep(time.Second)
	summaries, err := probe.Stop()
	if err != nil {
		return err
	}
	for _, summary := range summaries {
		r.story.say("%s: %d of %d requests answered", summary.URL, summary.Answered, summary.Sent)
	}
	if err := r.showRoute(ctx); err != nil {
		return err
	}
	return r.Fault(ctx, cluster.PowerOn, node)
}

func (r *routedDemo) deleteService(ctx context.Context) error {
	if _, err := kubectl(ctx, "", "delete", "service", "web"); err != nil {
		return err
	}
	if err := r.router.WaitForHops(ctx, 0, r.vips...); err != nil {
		return err
	}
	return r.WaitUntilRemoved(ctx, r.vips...)
}
