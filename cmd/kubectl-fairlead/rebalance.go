package main

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/diagnose/move"
)

var rebalanceLong = `Spread VIPs evenly over the eligible nodes. Use it after a node comes back,
because VIPs do not move back automatically. Each VIP goes to one of the most
preferred nodes of its pool (preferredNodes). Afterwards, the VIP counts of
nodes that are eligible for the same VIPs differ by at most one.

The command prints the planned moves and then performs them like
kubectl fairlead move: the first alone, and the others in growing batches of up
to 16. It starts no batch after a failure. It skips VIPs that no node holds, and
VIPs that have the annotation fairlead.dev/move-to.

` + connectionsInAMove + `

The exit status is 0 if the VIPs are spread evenly or --dry-run has printed the
moves, 1 if a move was refused or did not finish, and 2 if another error
occurred.`

const rebalanceExample = `  # Show which VIPs would move
  kubectl fairlead rebalance --dry-run

  # Move only the VIPs of one pool
  kubectl fairlead rebalance --pool lan`

func rebalanceCommand(conn *connection) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rebalance",
		Short:   "Spread VIPs evenly over the nodes",
		Long:    rebalanceLong,
		Example: rebalanceExample,
		Args:    cobra.NoArgs,
	}
	pool := cmd.Flags().String("pool", "", "move only the VIPs of this VIPPool. VIPs of other pools are not moved, "+
		"but still count toward the number of VIPs on each node")
	dryRun := cmd.Flags().Bool("dry-run", false, "print the planned moves without performing them")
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
		fmt.Fprintf(out, "No VIPs will be moved to node %s: %s.\n", speaker.Node, speaker.Reason)
	}
	if len(moves) == 0 {
		fmt.Fprintln(out, "The VIPs are already spread evenly.")
		return nil
	}

	fmt.Fprintf(out, "%d of %d VIPs will move:\n", len(moves), len(mover.Facts.VIPs))
	for _, planned := range moves {
		vip := mover.Cluster.VIP(planned.VIP)
		from, to := mover.Cluster.Holder(planned.VIP), planned.To.Node
		fmt.Fprintf(out, "  %s from %s to %s%s\n", vip.Spec.Address, from, to, mover.Cluster.MoveCaveat(vip, from, to, time.Time{}))
	}

	if dryRun {
		return nil
	}
	return mover.MoveInBatches(ctx, moves)
}
