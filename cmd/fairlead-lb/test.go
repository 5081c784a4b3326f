package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/standalone"
)

func testCommand(config *Config) *cobra.Command {
	var output, path string
	var noConnect bool
	command := &cobra.Command{
		Use:   "test [VIP]",
		Short: "Tries the way to a VIP, or to all VIPs, step by step; exits with status 1 if a step is broken",
		Long: `Tries the way to a VIP, or to all VIPs, for each port: 20 connections from this host; who answers ARP
or NDP, or which routers were sent the route; the firewall and the tables of this host, if it has
the VIP; and each backend. A port for HTTP gets whole requests, and a UDP port datagrams. If anything
fails, the test tries again while the kernel traces the packets.

The verdict comes first, with cause and remedy. The last line says how far the proof goes.

The exit status is 0 if no step is broken, and 1 if a step is, or if nothing could be seen.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if output != "table" && output != "json" {
				return fmt.Errorf("--output is %q: write table or json", output)
			}
			result, err := standalone.AskTest(cmd.Context(), config.Node.StateDir, append(args, "")[0], !noConnect, path)
			if err != nil {
				return err
			}
			if output == "table" {
				err = result.Write(cmd.OutOrStdout())
			} else {
				encoder := json.NewEncoder(cmd.OutOrStdout())
				encoder.SetIndent("", "  ")
				err = encoder.Encode(result)
			}
			if err == nil && !result.Healthy {
				err = errors.New("the test has not passed")
			}
			return err
		},
	}
	command.Flags().StringVarP(&output, "output", "o", "table", "form of the output: table or json")
	command.Flags().BoolVar(&noConnect, "no-connect", false, "do not connect to the VIP from this host, because it is no client")
	command.Flags().StringVar(&path, "http", "", connectivity.RequestUsage)
	return command
}

// test tries the ways to the VIP with an address, or to all VIPs.
func (b *balancer) test(ctx context.Context, address string, connect bool, request connectivity.Request) (connectivity.Result, error) {
	file := b.file.Load()
	vips := file.VIPs
	if address != "" {
		vip, err := findVIP(file, address)
		if err != nil {
			return connectivity.Result{}, err
		}
		vips = []*v1alpha1.VIP{vip}
	}
	test := connectivity.Test{
		Facts: connectivity.Facts{Subject: address, Request: request}, Question: connectivity.Question{Standby: true}, Connect: connect,
	}
	if address != "" {
		test.Question.VIP = vips[0].Name
	}
	elsewhere := map[string]error{}
	for _, vip := range vips {
		way := b.wayTo(vip)
		way.Frontends, _ = test.Question.Frontends(vip)
		test.Ways = append(test.Ways, way)
		if way.Holder != "" && way.Holder != b.name {
			elsewhere[way.Holder] = errors.New("it has the VIP: run fairlead-lb test there")
		}
	}
	test.Ask = func(ctx context.Context, _ []string, question connectivity.Question) connectivity.Replies {
		own, err := b.prober.AnswerOwner(ctx, question)
		return connectivity.Replies{Findings: map[string]connectivity.Findings{b.name: own}, Failures: elsewhere, Err: err}
	}
	return forHosts(test.Run(ctx)), nil
}

// wayTo returns who announces a VIP, as far as this host knows.
func (b *balancer) wayTo(vip *v1alpha1.VIP) *connectivity.Way {
	way := &connectivity.Way{VIP: vip}
	verdict, refused := b.speaker.Verdict(vip.Name)
	if routers, _ := b.speaker.Route(vip); vip.Spec.ByBGP() && len(routers) > 0 && !refused {
		way.Announcers = []string{b.name}
	}
	if !refused {
		way.Holder, _ = b.elector.Holder(vip.Name)
	}
	switch {
	case refused, vip.Spec.OnLAN() && way.Holder == "" && verdict.Found():
		way.Verdict = verdict
	case vip.Spec.OnLAN() && way.Holder == "":
		way.Verdict = reason.NoHolder.As(b.elector.Why(vip.Name))
	case vip.Spec.ByBGP() && len(way.Announcers) == 0:
		text, _ := b.describeRoutes(vip)
		way.Verdict = reason.NoRoute.As(text)
	}
	return way
}

// forHosts adapts the words of a result, which are about the nodes and Services of a cluster.
func forHosts(result connectivity.Result) connectivity.Result {
	words := strings.NewReplacer("fairlead-speaker", "fairlead-lb", "its speaker", "fairlead-lb",
		"the speaker's", "the", "the speaker", "fairlead-lb", "no speaker makes trials", "nobody makes trials",
		"kubectl fairlead status", "fairlead-lb status", "kubectl fairlead why", "fairlead-lb status",
		"kubectl get bgppeers.fairlead.dev has the sessions of all nodes", "see fairlead-lb status",
		"spec.loadBalancerSourceRanges", "sourceRanges", "spec.announce", "announce", "routes, firewalls and NetworkPolicies", "routes and firewalls",
		"the annotation fairlead.dev/proxy-protocol", "proxyProtocol", "a readinessProbe or health check", "a health check",
		" If the port is not for HTTP, say so in its appProtocol or name (tcp-…)", "", "Node ", "Host ",
		" (kube-proxy sets it by --conntrack-max-per-core)", "", "or the network plugin ", "",
		" that the VIPPool or the annotations of the Service name", " in the file")
	result.Proof = words.Replace(result.Proof)
	for i := range result.Paths {
		result.Paths[i].Service = ""
		for k := range result.Paths[i].Steps {
			step := &result.Paths[i].Steps[k]
			for _, text := range []*string{&step.Seen, &step.Cause, &step.Remedy} {
				*text = nodeWord.ReplaceAllStringFunc(words.Replace(reason.ForHosts(*text)), func(match string) string {
					return strings.Replace(match, "node", "host", 1)
				})
			}
		}
	}
	return result
}

// nodeWord matches the word node, but not a name such as node-1.
var nodeWord = regexp.MustCompile(`\bnode(s|'s|s')?( |$)`)
