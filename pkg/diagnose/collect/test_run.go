package collect

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/kube"
	"github.com/fairlead/fairlead/pkg/model"
)

// speakerPort is the default port of a speaker's metrics.
const speakerPort = 7473

// TestOptions are the flags of kubectl fairlead test.
type TestOptions struct {
	// Nodes are the nodes to query if the VIP is announced by BGP. If it is empty, a random sample is queried.
	Nodes []string
	// NoConnect disables the connections from this machine to the VIP.
	NoConnect bool
	Request   connectivity.Request
	// Startup is how long the program has taken to start. It counts against connectivity.Timeout.
	Startup time.Duration
}

// tester prepares and runs one connectivity test.
type tester struct {
	*Reader
	options  TestOptions
	question connectivity.Question
	facts    connectivity.Facts
}

// Test reads the cluster, and tests the connectivity of the VIPs that arg refers to. FindVIPs describes the forms of
// arg.
func (r *Reader) Test(ctx context.Context, arg string, options TestOptions) (connectivity.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, connectivity.Timeout-options.Startup)
	defer cancel()
	t := &tester{Reader: r, options: options, facts: connectivity.Facts{Request: options.Request}}

	// Read in a goroutine, so that the deadline holds even for work that ignores the context, such as a credential
	// plugin or the decoding of a long list.
	var test connectivity.Test
	prepared := make(chan error, 1)
	go func() { prepared <- t.prepare(ctx, arg, &test) }()
	var err error
	select {
	case err = <-prepared:
	case <-ctx.Done():
		err = fmt.Errorf("cannot read the cluster in time: %w. This machine or the API server is too busy to finish the test within "+
			"10s", ctx.Err())
	}

	if _, pending := errors.AsType[*PendingError](err); pending {
		return connectivity.Result{Subject: arg, Broken: true, Summary: "Broken: " + err.Error(), Paths: []connectivity.Path{}}, nil
	}
	if err != nil {
		return connectivity.Result{}, err
	}
	return test.Run(ctx), nil
}

// prepare reads the cluster, and fills in test for the Service or VIP that arg refers to.
func (t *tester) prepare(ctx context.Context, arg string, test *connectivity.Test) error {
	read, err := t.Facts(ctx)
	if err != nil {
		return err
	}
	names, service, err := t.FindVIPs(ctx, read, arg)
	if err != nil {
		return err
	}

	hasProblem := func(vip *v1alpha1.VIP) bool {
		return vip.Status.ProblemReason != "" && slices.Contains(names, vip.Name)
	}
	if slices.ContainsFunc(read.VIPs, hasProblem) {
		_ = t.readPools(ctx, &read) // without the pools, a remedy is only less specific
		t.readControllerFlags(ctx, &read)
	}

	cluster := explain.New(read)
	if service.Name == "" {
		t.question.VIP = names[0]
		t.facts.Subject = cluster.VIP(names[0]).Spec.Address
	} else {
		t.question.Service = service.String()
		t.facts.Subject = service.String()
	}

	t.facts.Unread = read.Unread
	t.facts.Speakers = cluster.Speakers()
	t.facts.CutOff = cluster.CutOff()
	for _, node := range t.options.Nodes {
		if _, lives := t.facts.Speakers[node]; !lives && read.Heartbeats != nil {
			return fmt.Errorf("invalid --nodes: no speaker is running on %q. To list the nodes, run: kubectl fairlead why "+
				"%s", node, arg)
		}
	}

	*test = t.planTest(ctx, cluster, read, names)
	_, port := connectivity.CutPort(arg)
	// arg can only contain a port if it is an IP address, and an IP address results in exactly one target.
	return port.Apply(test.Targets[0], test.Services)
}

// planTest chooses the nodes to ask about the VIPs with the given names.
func (t *tester) planTest(ctx context.Context, cluster *explain.Cluster, read explain.Facts, names []string) connectivity.Test {
	t.readServices(ctx, cluster, names)
	var nodes []string
	for _, name := range names {
		way, asked := t.planVIP(cluster, cluster.VIP(name))
		way.RoutesUnread = way.VIP.Spec.ByBGP() && !cluster.KnowsNodes(way.VIP)
		addr, _ := netip.ParseAddr(way.VIP.Spec.Address) // the API server has validated the address
		way.NodeAddr = speakerAddress(read, asked, addr)
		t.facts.Targets = append(t.facts.Targets, way)
		nodes = append(nodes, asked...)
	}
	t.readClientPods(ctx)
	nodes = model.Distinct(nodes, t.nodesOfPods(), t.nodesOfClientPods())
	return connectivity.Test{Facts: t.facts, Question: t.question, Nodes: nodes, Ask: t.askNodes, Connect: !t.options.NoConnect}
}

// speakerAddress returns the address of the speaker's metrics port on nodes[0], in the VIP's IP family. The result is
// invalid if the node has no such address.
func speakerAddress(read explain.Facts, nodes []string, vip netip.Addr) netip.AddrPort {
	for _, node := range read.Nodes {
		for _, addr := range kube.NodeAddresses(node) {
			if len(nodes) > 0 && node.Name == nodes[0] && addr.Is4() == vip.Is4() {
				return netip.AddrPortFrom(addr, speakerPort)
			}
		}
	}
	return netip.AddrPort{}
}

// askNodes sends a question to the speakers of the given nodes, and returns their findings.
func (t *tester) askNodes(ctx context.Context, nodes []string, question connectivity.Question) connectivity.Replies {
	replies, err := kube.Ask[connectivity.Findings](ctx, t.Clients, nodes, connectivity.Topic, question)
	found := connectivity.Replies{Findings: map[string]connectivity.Findings{}, Failures: map[string]error{}, Err: err}
	for _, node := range nodes {
		switch reply := replies[node]; {
		case err != nil:
			found.Failures[node] = errors.New("the node was not queried")
		case reply.Err != nil:
			found.Failures[node] = reply.Err
		default:
			found.Findings[node] = reply.Answer
		}
	}
	return found
}
