package main

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/config/routerconfig"
	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

const routerLong = `Print the configuration that a router needs for BGP sessions with the nodes: one
neighbor per node, a filter for the addresses that the nodes may announce, and
multipath (ECMP). The output is for FRR or BIRD 2. Other routers need the same
settings, including graceful restart, which is often disabled by default.

With this configuration, the router sends no routes to the nodes, and only
accepts addresses from the pools that are announced to it. After you change
those pools or the nodes, run the command again and apply the new output.
Unchanged sessions and routes are not interrupted.`

const routerExample = `  # Print the configuration for an FRR router with the AS number 64513
  kubectl fairlead router-config --asn 64513

  # Print the configuration for the routers of BGPPeer rack-a, which run BIRD
  kubectl fairlead router-config rack-a --format bird

  # Also remove the neighbors that the router no longer needs
  ssh router vtysh -c "'show running-config'" |
    kubectl fairlead router-config rack-a --running -`

// routerOptions are the argument and the flags of router-config.
type routerOptions struct {
	routerconfig.Options
	// router and runningFile are the raw values of the flags --router and --running. The command uses them to fill in
	// Options.Router and Options.Running.
	router, runningFile string
}

func routerCommand(conn *connection) *cobra.Command {
	var o routerOptions
	cmd := &cobra.Command{
		Use:     "router-config [BGPPEER]",
		Short:   "Print the BGP configuration that a router needs",
		Long:    routerLong,
		Example: routerExample,
		Args:    cobra.MaximumNArgs(1),
		RunE:    conn.withReader(o.run),
	}

	flags := cmd.Flags()
	flags.Uint32Var(&o.ASN, "asn", 0, "AS number of the router; if 0, spec.asn of the BGPPeer is used")
	flags.StringVar((*string)(&o.Format), "format", string(routerconfig.FRR), "configuration format: frr, or bird for BIRD 2")
	flags.StringVar(&o.router, "router", "", "IP address of the router to print the configuration for. "+
		"Needed if the routers require different settings; if empty, one configuration is printed for all routers")
	flags.StringVar(&o.Interface, "interface", "", "name of the router's interface that connects to the nodes. "+
		"Only needed for BGP sessions between link-local addresses")
	flags.StringVar(&o.runningFile, "running", "", "file with the router's running configuration, or - for standard input. The "+
		"output then also removes neighbors and prefix lists that are no longer needed")
	return cmd
}

func (o *routerOptions) run(cmd *cobra.Command, reader *collect.Reader, args []string) (err error) {
	switch {
	case o.Format != routerconfig.FRR && o.Format != routerconfig.BIRD:
		return fmt.Errorf("invalid --format %q: must be %s or %s", o.Format, routerconfig.FRR, routerconfig.BIRD)
	case o.Format == routerconfig.BIRD && o.runningFile != "":
		return errors.New("--running only works with FRR. For BIRD, remove the flag and replace the whole configuration file with " +
			"the output")
	}

	o.Peer = strings.Join(args, "")
	o.Running, err = readRunning(o.runningFile, cmd.InOrStdin())
	if err != nil {
		return err
	}
	o.Router, err = netip.ParseAddr(o.router)
	if err != nil && o.router != "" {
		return fmt.Errorf("invalid --router %q: must be the IP address of the router", o.router)
	}

	cluster, err := reader.BGPCluster(cmd.Context())
	if err != nil {
		return err
	}
	text, warnings, err := routerconfig.Generate(cluster, o.Options)
	if err != nil {
		return err
	}

	fmt.Fprint(cmd.OutOrStdout(), text)
	for _, warning := range warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), printable.Line(warning))
	}
	return nil
}

// maxRunningSize limits how many bytes of a router's running configuration are read.
const maxRunningSize = 64 << 20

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

	text, err := io.ReadAll(io.LimitReader(in, maxRunningSize))
	if err == nil && !strings.Contains("\n"+string(text), "\nrouter bgp ") {
		err = errors.New("the input has no \"router bgp\" line. Pass the output of \"show running-config\"")
	}
	if err != nil {
		return "", fmt.Errorf("--running %s: %w", name, err)
	}
	return string(text), nil
}
