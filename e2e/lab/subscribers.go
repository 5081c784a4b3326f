package main

import (
	"net/netip"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/e2e/lab/subscribe"
)

func publishCommand() *cobra.Command {
	return &cobra.Command{
		Use: "publish", Short: "Send all subscribers a message for each line of standard input", Args: args(cobra.NoArgs),
		RunE: func(*cobra.Command, []string) error {
			allowManySockets()
			return subscribe.Publish(rootContext(), os.Stdin, os.Stdout)
		},
	}
}

func subscribeCommand() *cobra.Command {
	var each int
	command := &cobra.Command{
		Use: "subscribe ADDRESS...", Short: "Wait for a message of lab publish, without sending", Args: args(cobra.MinimumNArgs(1)),
		RunE: func(_ *cobra.Command, arguments []string) error {
			var addresses []netip.Addr
			for _, text := range arguments {
				addr, err := netip.ParseAddr(text)
				if err != nil {
					return usageError{err}
				}
				addresses = append(addresses, addr)
			}
			ctx, stop := signal.NotifyContext(rootContext(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			allowManySockets()
			return subscribe.Wait(ctx, addresses, each, os.Stdout)
		},
	}
	command.Flags().IntVar(&each, "connections", 1, "connections to each address")
	return command
}

// allowManySockets raises the limit of a guest, which is 4,096.
func allowManySockets() {
	const most = 1 << 16
	_ = syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: most, Max: most}) // the old limit may suffice
}
