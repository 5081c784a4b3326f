package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/move"
)

const moveLong = `Asks the holder of a VIP to hand it over to another node, and waits
until that node announces the VIP. Connections continue: the new node is ready before the old one stops.
For a Service, all VIPs are moved one after the other.

If the node may not hold the VIP, the command prints the reason and changes nothing.
The request is the annotation fairlead.dev/move-to of the VIP. The command always removes
it at the end. The VIP then stays on its node until something else moves it.

The exit status is 0 if all VIPs moved, 1 if a VIP did not move, and 2 if the state is
unknown.`

// moveTimeout is the default of --timeout. A handover normally takes less than a second.
const moveTimeout = 30 * time.Second

func moveCommand(conn *connection) *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:     "move VIP|NAMESPACE/SERVICE NODE",
		Short:   "Moves a VIP to a node",
		Long:    moveLong,
		Example: "  kubectl fairlead move 192.0.2.10 n3",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return withInterrupt(cmd, func(ctx context.Context) error {
				return runMove(ctx, cmd.OutOrStdout(), conn, args[0], args[1], timeout)
			})
		},
	}
	conn.addFlags(cmd.Flags())
	cmd.Flags().DurationVar(&timeout, "timeout", moveTimeout,
		"how long to wait for each VIP to move")
	return cmd
}

// withInterrupt calls run with a context that ends when the user interrupts the program, so that
// run can clean up.
func withInterrupt(cmd *cobra.Command, run func(ctx context.Context) error) error {
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return run(ctx)
}

func runMove(
	ctx context.Context, out io.Writer, conn *connection, arg, node string, timeout time.Duration,
) error {
	reader, err := conn.connect()
	if err != nil {
		return err
	}
	facts, err := reader.Facts(ctx)
	if err != nil {
		return err
	}
	names, _, err := reader.FindVIPs(ctx, facts, arg)
	if err != nil {
		return err
	}
	mover, err := move.New(reader.Clients, facts, out, timeout)
	if err != nil {
		return err
	}
	return mover.MoveAll(ctx, names, node)
}
