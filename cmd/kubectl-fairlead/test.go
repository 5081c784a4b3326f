package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/kube"
)

const testLong = `Tries the way to a Service now, for each port and address: 20 connections from this
machine, and 20 from a node; who answers ARP or NDP, or which routers were sent the
route; conntrack, the firewall and the tables of the nodes that serve; the tunnels; and
each backend from these nodes, from the next holder and from its own node.

A port for HTTP gets whole requests with a large packet, a UDP port gets datagrams, and
any other TCP port only handshakes. If anything fails, the test tries again while the
kernels trace the packets.

The verdict comes first, with cause and remedy. A step is ok, broken, or untried. It has
"failed" if another step is the cause, and "warning" if clients get answers in spite of
it. The last line says how far the proof goes. The command takes less than 10 s.

If the VIP is silent, this machine also tries port 7473 of a node that serves. A machine
that reaches neither, or has no route, proves nothing: its step is untried.

The speakers make the tries, and connect only to the Service and its backends. To ask
them you need the right to create NodeQueries, which ClusterRole fairlead-on-call has. Of many
nodes that announce an address by BGP, some are asked.

The exit status is 0 if no step is broken, 1 if a step is, and 2 if the state is unknown
or the speakers cannot be asked.`

const testExample = `  kubectl fairlead test shop/web
  kubectl fairlead test shop/web --http https://shop.example/healthz
  kubectl fairlead test 192.0.2.10 --no-connect
  kubectl fairlead test shop/web -o json | jq '.paths[].steps[] | select(.state == "broken")'`

// speakerPort is the default port of a speaker's metrics.
const speakerPort = 7473

// tester makes one test.
type tester struct {
	*connection
	nodes     []string // to ask; empty: the tester chooses
	noConnect bool
	http      string

	question connectivity.Question
	seen     connectivity.Facts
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
			request, err := connectivity.ParseRequest(t.http)
			if err != nil {
				return err
			}
			t.seen.Request = request
			return t.run(cmd, args[0], output)
		},
	}
	conn.addFlags(cmd.Flags())
	cmd.Flags().StringVarP(&output, "output", "o", "", "json or yaml; empty for text")
	cmd.Flags().BoolVar(&t.noConnect, "no-connect", false, "do not connect from this machine, because it is no client")
	cmd.Flags().StringVar(&t.http, "http", "", connectivity.RequestUsage)
	cmd.Flags().StringSliceVar(&t.nodes, "nodes", nil,
		"comma-separated nodes to ask, of those that announce the address by BGP; if empty, some at random")
	return cmd
}

func (t *tester) run(cmd *cobra.Command, arg, output string) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), connectivity.Timeout) // deleting the NodeQueries may take a second more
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
func (t *tester) result(ctx context.Context, arg string) (connectivity.Result, error) {
	if err := t.connect(); err != nil {
		return connectivity.Result{}, err
	}
	read, err := t.facts(ctx)
	if err != nil {
		return connectivity.Result{}, err
	}
	names, service, err := t.findVIPs(ctx, read, arg)
	if statusOf(err) == statusUnhealthy { // a Service without an address
		return connectivity.Result{Subject: arg, Broken: true, Summary: "Broken: " + err.Error(), Paths: []connectivity.Path{}}, nil
	} else if err != nil {
		return connectivity.Result{}, err
	}
	cluster := explain.New(read)
	t.question.Service, t.seen.Subject = service.String(), service.String()
	if service.Name == "" {
		t.question, t.seen.Subject = connectivity.Question{VIP: names[0]}, cluster.VIP(names[0]).Spec.Address
	}
	t.seen.Unread, t.seen.Speakers = read.Unread, cluster.Speakers()
	for _, node := range t.nodes {
		if _, lives := t.seen.Speakers[node]; !lives && read.Heartbeats != nil {
			return connectivity.Result{}, fmt.Errorf("--nodes has %q, where no speaker runs: kubectl fairlead why %s lists "+
				"the nodes", node, arg)
		}
	}
	return t.test(ctx, cluster, read, names), nil
}

// test tries the ways to some VIPs.
func (t *tester) test(ctx context.Context, cluster *explain.Cluster, read explain.Facts, names []string) connectivity.Result {
	t.readServices(ctx, cluster, names)
	var nodes []string
	for _, name := range names {
		way, asked := t.wayTo(cluster, cluster.VIP(name))
		way.RoutesUnread = way.VIP.Spec.ByBGP() && !cluster.KnowsNodes(way.VIP)
		addr, _ := netip.ParseAddr(way.VIP.Spec.Address) // the API server has checked it
		way.Beside = addressOfNode(read, asked, addr)
		t.seen.Ways, nodes = append(t.seen.Ways, way), append(nodes, asked...)
	}
	nodes = slices.Compact(slices.Sorted(slices.Values(append(nodes, t.nodesOfPods()...))))
	test := connectivity.Test{Facts: t.seen, Question: t.question, Nodes: nodes, Ask: t.ask, Connect: !t.noConnect}
	return test.Run(ctx)
}

// addressOfNode returns the speaker's port on the first node, in the family of a VIP, or an invalid one.
func addressOfNode(read explain.Facts, nodes []string, vip netip.Addr) netip.AddrPort {
	for _, node := range read.Nodes {
		for _, addr := range kube.NodeAddresses(node) {
			if len(nodes) > 0 && node.Name == nodes[0] && addr.Is4() == vip.Is4() {
				return netip.AddrPortFrom(addr, speakerPort)
			}
		}
	}
	return netip.AddrPort{}
}

// ask returns the findings of some nodes.
func (t *tester) ask(ctx context.Context, nodes []string, question connectivity.Question) connectivity.Replies {
	replies, err := kube.Ask[connectivity.Findings](ctx, t.clients, nodes, connectivity.Topic, question)
	found := connectivity.Replies{Findings: map[string]connectivity.Findings{}, Failures: map[string]error{}, Err: err}
	for _, node := range nodes {
		switch reply := replies[node]; {
		case err != nil:
			found.Failures[node] = errors.New("it was not asked")
		case reply.Err != nil:
			found.Failures[node] = reply.Err
		default:
			found.Findings[node] = reply.Answer
		}
	}
	return found
}
