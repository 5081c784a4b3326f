package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

const routerLong = `Prints the configuration that a router needs for the sessions with the nodes: a
neighbour for each node, the addresses that the nodes may announce, and multipath. The
format is that of FRR, or of BIRD 2. Other routers need the same settings, and graceful
restart, which many of them have off.

The router sends no routes to the nodes, and accepts only addresses of the pools that it
shall learn. So run the command again after you changed these pools or the nodes, and give
the result to the router again. Sessions and routes that stay are not interrupted.`

const routerExample = `  kubectl fairlead router-config --asn 64513
  kubectl fairlead router-config rack-a --format bird
  ssh router vtysh -c "'show running-config'" | kubectl fairlead router-config rack-a --running -`

// routerOptions are the argument and the flags of router-config.
type routerOptions struct {
	peer, router, link, running, format string
	asn                                 uint32
}

func routerCommand(conn *connection) *cobra.Command {
	var o routerOptions
	cmd := &cobra.Command{
		Use:     "router-config [BGPPEER]",
		Short:   "Prints the configuration that a router needs for VIPs by BGP",
		Long:    routerLong,
		Example: routerExample,
		Args:    cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.validate(); err != nil {
				return err
			}
			if err := conn.connect(); err != nil {
				return err
			}
			o.peer = strings.Join(args, "")
			return o.print(cmd, conn)
		},
	}
	flags := cmd.Flags()
	conn.addFlags(flags)
	flags.Uint32Var(&o.asn, "asn", 0, "AS number of the router; if 0, spec.asn of the BGPPeer is used")
	flags.StringVar(&o.format, "format", formatFRR, "frr, or bird for BIRD 2")
	flags.StringVar(&o.router, "router", "", "address of the router, if the nodes reach their routers in "+
		"different ways; if empty, the result is for all routers")
	flags.StringVar(&o.link, "interface", "", "interface of the router that leads to the nodes, for "+
		"sessions between link-local addresses")
	flags.StringVar(&o.running, "running", "", "file with the router's present configuration, or - for "+
		"standard input; the result then removes the nodes and prefix lists that are gone")
	return cmd
}

// The values of --format.
const (
	formatFRR  = "frr"
	formatBIRD = "bird"
)

func (o routerOptions) validate() error {
	switch {
	case o.format != formatFRR && o.format != formatBIRD:
		return fmt.Errorf("--format %q is not known: write %s or %s", o.format, formatFRR, formatBIRD)
	case o.format == formatBIRD && o.running != "":
		return errors.New("--running is only for FRR: leave it out, and replace BIRD's whole file by the result")
	}
	return nil
}

func (o routerOptions) print(cmd *cobra.Command, conn *connection) error {
	running, err := readRunning(o.running, cmd.InOrStdin())
	if err != nil {
		return err
	}
	var facts explain.Facts
	if err := conn.readNodes(cmd.Context(), &facts); err != nil {
		return fmt.Errorf("read Nodes: %w", err)
	}
	if err := conn.readLeases(cmd.Context(), &facts); err != nil {
		facts.Unread = append(facts.Unread, err.Error()+": the neighbours are the addresses of the Node objects")
	}
	configs, err := o.configs(cmd.Context(), conn, facts)
	if err != nil {
		return err
	}
	doubts, paths, mixed := facts.Unread, 0, false
	for _, config := range configs {
		doubts, paths = append(doubts, config.doubts(o.format)...), paths+len(config.neighbours)
		mixed = mixed || config.peer.Spec.LocalASN != configs[0].peer.Spec.LocalASN
	}
	if running != "" && len(doubts) > 0 { // a neighbour that works might be among the removed ones
		running, doubts = "", append(doubts, "--running: until then the result removes nothing")
	}
	head, format := frrHead, routerConfig.frr
	if o.format == formatBIRD {
		head, format = birdHead(paths), routerConfig.bird
	}
	fmt.Fprint(cmd.OutOrStdout(), head)
	for _, config := range configs {
		config.paths, config.mixed, config.running = paths, mixed, running
		fmt.Fprint(cmd.OutOrStdout(), format(config))
	}
	for _, doubt := range doubts {
		fmt.Fprintln(cmd.ErrOrStderr(), printable.Line(doubt))
	}
	return nil
}

// runningMost limits the configuration of a router.
const runningMost = 64 << 20

// readRunning reads the file of the flag --running.
func readRunning(name string, in io.Reader) (string, error) {
	if name == "" {
		return "", nil
	}
	if name != "-" {
		file, err := os.Open(name)
		if err != nil {
			return "", fmt.Errorf("--running: %w", err)
		}
		defer func() { _ = file.Close() }()
		in = file
	}
	text, err := io.ReadAll(io.LimitReader(in, runningMost))
	if err == nil && !strings.Contains("\n"+string(text), "\nrouter bgp ") {
		err = errors.New("no line begins with router bgp: give the output of show running-config")
	}
	if err != nil {
		return "", fmt.Errorf("--running %s: %w", name, err)
	}
	return string(text), nil
}

// configs returns a configuration for each BGPPeer that the options select.
func (o routerOptions) configs(ctx context.Context, conn *connection, facts explain.Facts) (out []routerConfig, err error) {
	router, err := netip.ParseAddr(o.router)
	if err != nil && o.router != "" {
		return nil, fmt.Errorf("--router %q is not an IP address: write the address of the router", o.router)
	}
	peers, pools, err := readRouting(ctx, conn)
	if err != nil {
		return nil, err
	}
	peers = slices.DeleteFunc(peers, func(peer v1alpha1.BGPPeer) bool { return o.peer != "" && peer.Name != o.peer })
	if len(peers) == 0 {
		return nil, fmt.Errorf("there is no BGPPeer %s: create one (docs/tasks/bgp.md), or look at kubectl get "+
			"bgppeers.fairlead.dev", o.peer)
	}
	for i := range peers {
		config := routerConfig{peer: &peers[i], asn: o.asn, pools: pools, link: o.link}
		config.neighbours, err = neighboursOf(config.peer, facts, router)
		if err != nil {
			return nil, err
		}
		if router.IsValid() && len(config.neighbours) == 0 {
			continue
		}
		if config.asn == 0 && config.peer.Spec.ASN == nil {
			return nil, fmt.Errorf("BGPPeer %s accepts routers with any AS number: name the AS number of "+
				"the router, for example --asn=64513", config.peer.Name)
		} else if config.asn == 0 {
			config.asn = uint32(*config.peer.Spec.ASN)
		}
		out = append(out, config)
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("--router: no node has the router %s: compare it with spec.addresses of the "+
			"BGPPeers, or with the default gateways of the nodes", router)
	}
	return out, nil
}

func readRouting(ctx context.Context, conn *connection) ([]v1alpha1.BGPPeer, []v1alpha1.VIPPool, error) {
	api := conn.clients.Fairlead.FairleadV1alpha1()
	peers, err := api.BGPPeers().List(ctx, metav1.ListOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil, fmt.Errorf("this cluster has no resource BGPPeer: install this version of Fairlead, "+
			"with its definitions: %w", err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read BGPPeers: %w", err)
	}
	pools, err := api.VIPPools().List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, nil, fmt.Errorf("read VIPPools: %w", err)
	}
	return peers.Items, pools.Items, nil
}

// doubts says why the configuration may not work. Each kind names its first node.
func (f routerConfig) doubts(format string) (out []string) {
	far := map[netip.Addr]bool{}
	for _, kind := range []struct {
		applies func(neighbour) bool
		text    string
	}{
		{func(n neighbour) bool { return !n.addr.IsValid() }, "has not told from which address its sessions " +
			"come: look at kubectl get bgppeers.fairlead.dev, and run the command again"},
		{func(n neighbour) bool { return n.isLinkLocal() && f.link == "" },
			"has a link-local address: name the router's interface to the nodes with --interface"},
		{func(n neighbour) bool {
			before, seen := far[n.addr]
			far[n.addr] = n.far
			return seen && before != n.far && f.peer.Spec.BFD
		}, "is on a link of only some routers, and BFD differs for them: choose a router with --router"},
		{func(n neighbour) bool { return format == formatBIRD && f.peer.Spec.BFD && n.far && !n.router.IsValid() },
			"has several routers that are hops away, and BIRD needs its own address for BFD: choose a router with --router"},
	} {
		if i := slices.IndexFunc(f.neighbours, kind.applies); i >= 0 {
			out = append(out, fmt.Sprintf("BGPPeer %s: node %s %s", f.peer.Name, f.neighbours[i].node, kind.text))
		}
	}
	return out
}
