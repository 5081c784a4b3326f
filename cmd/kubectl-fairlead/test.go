package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/probe"
	"github.com/fairlead/fairlead/pkg/why"
)

const testLong = `Tries the way to a Service now, for each port and address: a connection from this
machine; who answers ARP or NDP, or which routers were sent the route; the firewall and
the tables of the nodes that serve; the tunnels; and each backend from these nodes.

A step is ok, broken, or untried. It has "failed" if a later step is the cause, and
"warning" if clients get answers in spite of it. The first broken step of a port has
its cause and remedy. The command takes less than 10 s.

If the VIP is silent, this machine also tries port 7473 of a node that serves. A machine
that reaches neither, or has no route, proves nothing: its step is untried.

The speakers make the tries, and connect only to backends of the Service. To ask them
you need the right to create NodeQueries, which ClusterRole fairlead-on-call has. Of many
nodes that announce an address by BGP, some are asked.

The exit status is 0 if no step is broken, 1 if a step is, and 2 if the state is unknown
or the speakers cannot be asked.`

const testExample = `  kubectl fairlead test shop/web
  kubectl fairlead test 192.0.2.10 --no-connect
  kubectl fairlead test shop/web -o json | jq '.paths[].steps[] | select(.state == "broken")'`

const (
	// testTimeout limits a test, apart from the second in which it deletes its NodeQueries. askTimeout is the
	// part of it for the speakers, whose tries take up to 4.3 s.
	testTimeout = 8500 * time.Millisecond
	askTimeout  = 6500 * time.Millisecond
	// speakerPort is the default port of a speaker's metrics.
	speakerPort = 7473
)

// tester makes one test.
type tester struct {
	*connection
	nodes     []string // to ask; empty: the tester chooses
	noConnect bool

	question probe.Question
	seen     probe.Facts
}

func testCommand(conn *connection) *cobra.Command {
	var output string
	t := &tester{connection: conn}
	cmd := &cobra.Command{
		Use:     "test NAMESPACE/SERVICE|VIP",
		Short:   "Tries the way to a Service step by step, and names the broken step",
		Long:    testLong,
		Example: testExample,
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			return t.run(cmd, args[0], output)
		},
	}
	conn.addFlags(cmd.Flags())
	cmd.Flags().StringVarP(&output, "output", "o", "", "json or yaml; empty for text")
	cmd.Flags().BoolVar(&t.noConnect, "no-connect", false, "do not connect from this machine, because it is no client")
	cmd.Flags().StringSliceVar(&t.nodes, "nodes", nil,
		"comma-separated nodes to ask, of those that announce the address by BGP; if empty, some at random")
	return cmd
}

func (t *tester) run(cmd *cobra.Command, arg, output string) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), testTimeout)
	defer cancel()
	result, err := t.result(ctx, arg)
	switch {
	case err != nil:
	case output == "":
		err = result.Write(cmd.OutOrStdout())
	default:
		err = encode(cmd.OutOrStdout(), result, output)
	}
	switch {
	case err != nil || result.Healthy:
		return err
	case result.Broken:
		return &exitError{status: statusUnhealthy}
	}
	return &exitError{status: statusError}
}

// result reads the cluster, and tests what arg names.
func (t *tester) result(ctx context.Context, arg string) (probe.Result, error) {
	if err := t.connect(); err != nil {
		return probe.Result{}, err
	}
	read, err := t.facts(ctx)
	if err != nil {
		return probe.Result{}, err
	}
	names, service, err := t.findVIPs(ctx, read, arg)
	if statusOf(err) == statusUnhealthy { // a Service without an address
		return probe.Result{Subject: arg, Broken: true, Summary: "Broken: " + err.Error(), Paths: []probe.Path{}}, nil
	} else if err != nil {
		return probe.Result{}, err
	}
	cluster := why.New(read)
	if t.question.Service, t.seen.Subject = service.String(), service.String(); service.Name == "" {
		t.question, t.seen.Subject = probe.Question{VIP: names[0]}, cluster.VIP(names[0]).Spec.Address
	}
	t.seen.Unread, t.seen.Speakers = read.Unread, cluster.Speakers()
	for _, node := range t.nodes {
		if _, lives := t.seen.Speakers[node]; !lives && read.Heartbeats != nil {
			return probe.Result{}, fmt.Errorf("--nodes has %q, where no speaker runs: kubectl fairlead why %s lists "+
				"the nodes", node, arg)
		}
	}
	return t.test(ctx, cluster, read, names), nil
}

// test tries the ways to some VIPs.
func (t *tester) test(ctx context.Context, cluster *why.Cluster, read why.Facts, names []string) probe.Result {
	t.readServices(ctx, cluster, names)
	var nodes []string
	var calls sync.WaitGroup
	for _, name := range names {
		way, asked := t.wayTo(cluster, cluster.VIP(name))
		way.RoutesUnread = way.VIP.Spec.ByBGP() && !cluster.KnowsNodes(way.VIP)
		t.seen.Ways, nodes = append(t.seen.Ways, way), append(nodes, asked...)
		addr, _ := netip.ParseAddr(way.VIP.Spec.Address) // the API server has checked it
		if t.noConnect {
			continue
		}
		if from := probe.Source(addr); from.IsValid() && !slices.Contains(t.question.Callers, from) {
			t.question.Callers = append(t.question.Callers, from)
		}
		calls.Go(func() { way.Call(ctx, addressOfNode(read, asked, addr)) })
	}
	err := t.ask(ctx, slices.Compact(slices.Sorted(slices.Values(nodes))))
	calls.Wait()
	result := probe.Judge(t.seen)
	if err != nil && !result.Broken {
		result.Healthy, result.Summary = false, "Unknown: the speakers could not be asked."
	}
	return result
}

// addressOfNode returns the speaker's port on the first node, in the family of a VIP, or an invalid one.
func addressOfNode(read why.Facts, nodes []string, vip netip.Addr) netip.AddrPort {
	for _, node := range read.Nodes {
		for _, addr := range kube.NodeAddresses(node) {
			if len(nodes) > 0 && node.Name == nodes[0] && addr.Is4() == vip.Is4() {
				return netip.AddrPortFrom(addr, speakerPort)
			}
		}
	}
	return netip.AddrPort{}
}

// ask adds the findings of some nodes to the facts.
func (t *tester) ask(ctx context.Context, nodes []string) error {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	replies, err := kube.Ask[probe.Findings](ctx, t.clients, nodes, probe.Topic, t.question)
	t.seen.Findings, t.seen.Failures = map[string]probe.Findings{}, map[string]error{}
	for _, node := range nodes {
		switch reply := replies[node]; {
		case err != nil:
			t.seen.Failures[node] = errors.New("it was not asked")
		case reply.Err != nil:
			t.seen.Failures[node] = reply.Err
		default:
			t.seen.Findings[node] = reply.Answer
		}
	}
	if err != nil {
		t.seen.Unread = append(t.seen.Unread, err.Error())
	}
	return err
}
