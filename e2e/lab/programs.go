package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/agent"
	"github.com/fairlead/fairlead/e2e/lab/load"
	"github.com/fairlead/fairlead/e2e/lab/probe"
	"github.com/fairlead/fairlead/e2e/lab/scan"
	"github.com/fairlead/fairlead/e2e/lab/serve"
	"github.com/fairlead/fairlead/e2e/lab/talk"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// untilTerminated returns a context that ends with SIGTERM or SIGINT.
func untilTerminated() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(rootContext(), syscall.SIGTERM, syscall.SIGINT)
}

func serveCommand() *cobra.Command {
	var name string
	var texts []string
	command := &cobra.Command{
		Use:   "serve --name NAME --listen PROTOCOL:PORT",
		Short: "Run the server of a pod, which answers with its name and the client's address",
		Args:  args(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			listens, err := serve.ParseListens(texts)
			if err != nil {
				return usageError{err}
			}
			ctx, stop := untilTerminated()
			defer stop()
			return serve.Run(ctx, name, listens, func() { fmt.Println("serving", listens) })
		},
	}
	command.Flags().StringVar(&name, "name", "server", "name to answer with")
	command.Flags().StringArrayVar(&texts, "listen", []string{"http:8080"},
		"PROTOCOL:PORT of http, grpc, tcp, udp, sctp or chargen (repeatable)")
	return command
}

func probeCommand() *cobra.Command {
	var options probe.Options
	var fresh bool
	command := &cobra.Command{
		Use:   "probe [flags] URL...",
		Short: "Send requests to URLs, and print changes and a summary as JSON lines",
		Long: "Sends requests to each URL (http, https, tcp, udp, sctp) at a steady pace until " +
			"--for, --count, SIGTERM or SIGINT.\n" +
			"Prints a JSON line whenever a URL begins or ceases to answer, and a summary for " +
			"each URL at the end.\nThe exit status is 1 if a URL never answered.",
		Args: args(cobra.MinimumNArgs(1)),
		RunE: func(_ *cobra.Command, urls []string) error {
			ctx, stop := untilTerminated()
			defer stop()
			options.Keep = !fresh
			answered, err := probe.Run(ctx, options, urls, os.Stdout)
			if err != nil {
				return usageError{err}
			}
			if !answered {
				return statusError(1)
			}
			return nil
		},
	}
	flags := command.Flags()
	flags.DurationVar(&options.Every, "every", cluster.ProbeEvery,
		"interval between requests")
	flags.DurationVar(&options.Timeout, "timeout", cluster.ProbeTimeout, "timeout of a request")
	flags.DurationVar(&options.For, "for", 0, "end after this time")
	flags.IntVar(&options.Count, "count", 0, "end after this many requests")
	flags.BoolVar(&options.UntilAnswer, "until-answer", false, "end once every URL has answered")
	flags.DurationVar(&options.Slice, "slice", 0, "count answers and failures for each such time in the summary")
	flags.BoolVar(&fresh, "fresh", true, "open a new connection for each request")
	return command
}

func talkCommand() *cobra.Command {
	var from uint16
	command := &cobra.Command{
		Use:   "talk [flags] URL",
		Short: "Send lines of standard input on one connection and print the answers",
		Long: "Connects by tcp, udp or sctp to a server of lab serve and prints the first line. " +
			"Then sends each line of standard input\n" +
			"on the same connection and prints the answer. The exit status is 1 if the " +
			"connection breaks or is silent for a minute.",
		Args: args(cobra.ExactArgs(1)),
		RunE: func(_ *cobra.Command, arguments []string) error {
			target, err := talk.ParseTarget(arguments[0])
			if err != nil {
				return usageError{err}
			}
			ctx, stop := untilTerminated()
			defer stop()
			return talk.Run(ctx, target, from, os.Stdin, os.Stdout)
		},
	}
	command.Flags().Uint16Var(&from, "from", 0, "local port, or 0 for any port")
	return command
}

func loadCommand() *cobra.Command {
	var options load.Options
	var measure string
	command := &cobra.Command{
		Use:   "load [flags] ADDRESS:PORT...",
		Short: "Measure how fast servers in the lab answer",
		Long: "Puts load on each target in turn, round after round, and prints a JSON line for " +
			"each result. Targets are servers of\n" +
			"lab serve: tcp for connect and request, udp for datagram, chargen for transfer.",
		Args: args(cobra.MinimumNArgs(1)),
		RunE: func(_ *cobra.Command, texts []string) error {
			options.Measure = load.Measure(measure)
			var targets []netip.AddrPort
			for _, text := range texts {
				target, err := netip.ParseAddrPort(text)
				if err != nil {
					return usageError{fmt.Errorf("target %q: want ADDRESS:PORT: %w", text, err)}
				}
				targets = append(targets, target)
			}
			if err := options.Validate(targets); err != nil {
				return usageError{err}
			}
			ctx, stop := untilTerminated()
			defer stop()
			return load.Run(ctx, options, targets, os.Stdout)
		},
	}
	flags := command.Flags()
	flags.StringVar(&measure, "measure", string(load.Connect),
		"connect, request, datagram, transfer, flow, kernel, open or hold")
	flags.TextVar(&options.From, "from", netip.Addr{},
		"for kernel and open: source address for the first target. Each further target has the next")
	flags.IntVar(&options.Connections, "connections", 8, "number of parallel connections")
	flags.DurationVar(&options.For, "for", time.Second,
		"time for each target in a round")
	flags.DurationVar(&options.WarmUp, "warm-up", 0, "time before each turn that does not count")
	flags.IntVar(&options.Rounds, "rounds", 1, "number of rounds")
	flags.IntVar(&options.Size, "size", 0, "bytes of a request's line")
	return command
}

func segmentsCommand() *cobra.Command {
	var options load.Segments
	command := &cobra.Command{
		Use:   "segments [flags] ADDRESS:PORT=SERVER_NETNS...",
		Short: "Measure the kernel's time for packets of established connections",
		Long:  "Holds both ends of a TCP connection to each target, and prints a JSON line for each round. Run it on the fabric.",
		Args:  args(cobra.MinimumNArgs(1)),
		RunE: func(_ *cobra.Command, texts []string) error {
			var paths []load.Path
			for _, text := range texts {
				address, server, _ := strings.Cut(text, "=")
				target, err := netip.ParseAddrPort(address)
				if err != nil {
					return usageError{fmt.Errorf("target %q: want ADDRESS:PORT=SERVER_NETNS: %w", text, err)}
				}
				paths = append(paths, load.Path{Target: target, Server: server})
			}
			if err := options.Validate(paths); err != nil {
				return usageError{err}
			}
			return options.Run(paths, os.Stdout)
		},
	}
	flags := command.Flags()
	flags.StringVar((*string)(&options.Traffic), "traffic", string(load.ToServer), "to-server, from-server, download or syn")
	flags.StringVar(&options.Client, "client", "", "file of the client's network namespace")
	flags.IntVar(&options.Rounds, "rounds", 1, "number of rounds")
	flags.IntSliceVar(&options.Share, "share", nil,
		"two DSCP values that a host and the next one drop on arrival: measures the first host alone")
	return command
}

func scanCommand() *cobra.Command {
	var options scan.Options
	var ports string
	command := &cobra.Command{
		Use:   "scan [flags] ADDRESS",
		Short: "Scan the ports of an address and print the result as JSON",
		Args:  args(cobra.ExactArgs(1)),
		RunE: func(_ *cobra.Command, arguments []string) error {
			addr, err := netip.ParseAddr(arguments[0])
			if err != nil {
				return usageError{err}
			}
			options.Ports, err = scan.ParseRanges(ports)
			if err != nil {
				return usageError{err}
			}
			ctx, stop := untilTerminated()
			defer stop()
			result, err := scan.Run(ctx, addr, options)
			if err != nil {
				return err
			}
			return json.NewEncoder(os.Stdout).Encode(result)
		},
	}
	flags := command.Flags()
	flags.StringVar(&options.Protocol, "protocol", "tcp", "tcp or udp")
	flags.StringVar(&ports, "ports", "1-65535", "ports, such as 22,80,30000-32767")
	flags.DurationVar(&options.Timeout, "timeout", 900*time.Millisecond, "timeout of a port")
	flags.IntVar(&options.AtOnce, "at-once", 3500, "number of ports at the same time")
	return command
}

func agentCommand() *cobra.Command {
	var initial bool
	var config agent.Config
	var families string
	command := &cobra.Command{
		Use: "agent", Short: "Control the hosts of the fabric for the driver", Hidden: true,
		Args: args(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			var err error
			config.Families, err = topology.ParseFamilies(families)
			if err != nil {
				return usageError{err}
			}
			if initial {
				return agent.Init([]string{
					"agent", "--families", families, "--uplink", config.Uplink, "--prefix",
					config.Prefix,
				})
			}
			ctx, stop := untilTerminated()
			defer stop()
			return agent.Run(ctx, config)
		},
	}
	flags := command.Flags()
	flags.BoolVar(&initial, "init", false, "run as the init process of a guest")
	flags.StringVar(&config.Uplink, "uplink", "", "interface toward the control plane")
	flags.StringVar(&config.Prefix, "prefix", "",
		"prefix of the names of network namespaces")
	flags.StringVar(&families, "families", "dual", "address families")
	return command
}
