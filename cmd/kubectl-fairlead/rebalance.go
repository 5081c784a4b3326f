package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/move"
)

const rebalanceLong = `Spreads VIPs evenly over the nodes that may hold them. VIPs do not return on
their own to a node that was away. The command puts each VIP on one of the nodes that its
pool prefers most (preferredNodes). Nodes that may hold the same VIPs then differ by at most
one VIP.

The command prints the moves and then makes them one after the other, like kubectl
fairlead move. It stops at the first failure. VIPs without a holder and VIPs with the
annotation fairlead.dev/move-to are not moved.

` + connectionsInAMove + `

The exit status is 0 if the VIPs are spread evenly, 1 if a VIP did not move, and 2 if the
state is unknown.`

func rebalanceCommand(conn *connection) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rebalance",
		Short:   "Spreads VIPs evenly over nodes",
		Long:    rebalanceLong,
		Example: "  kubectl fairlead rebalance --dry-run\n  kubectl fairlead rebalance --pool lan",
		Args:    cobra.NoArgs,
	}
	pool := cmd.Flags().String("pool", "", "move only VIPs of this VIPPool; VIPs of other pools still count")
	dryRun := cmd.Flags().Bool("dry-run", false, "only print the moves")
	runWithMover(cmd, conn, func(ctx context.Context, mover *move.Mover, _ []string) error {
		return runRebalance(ctx, cmd.OutOrStdout(), mover, *pool, *dryRun)
	})
	return cmd
}

func runRebalance(ctx context.Context, out io.Writer, mover *move.Mover, pool string, dryRun bool) error {
	moves, err := mover.Cluster.Rebalance(pool)
	if err != nil {
		return &exitError{statusUnhealthy, err}
	}
	for _, speaker := range mover.Cluster.FailingSpeakers() {
		fmt.Fprintf(out, "Node %s gets no VIPs: %s.\n", speaker.Node, speaker.Reason)
	}
	if len(moves) == 0 {
		fmt.Fprintln(out, "The VIPs are already spread evenly.")
		return nil
	}
	fmt.Fprintf(out, "%d of %d VIPs will move:\n", len(moves), len(mover.Facts.VIPs))
	for _, planned := range moves {
		vip := mover.Cluster.VIP(planned.VIP)
		fmt.Fprintf(out, "  %s from %s to %s%s\n", vip.Spec.Address, mover.Cluster.Holder(planned.VIP), planned.To.Node, move.Caveat(vip))
	}
	if dryRun {
		return nil
	}
	for _, planned := range moves {
		if err := mover.Move(ctx, planned.VIP, planned.To.Node); err != nil {
			return err
		}
	}
	return nil
}
