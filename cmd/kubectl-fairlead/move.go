package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
)

const moveLong = `Asks the holder of a VIP to hand it over to another node, and waits
until that node announces the VIP. Connections continue: the new node is ready before the old one stops.
For a Service, all VIPs are moved one after the other.

If the node may not hold the VIP, the command prints the reason and changes nothing.
The request is the annotation fairlead.dev/move-to of the VIP. The command always removes
it at the end. The VIP then stays on its node until something else moves it.

The exit status is 0 if all VIPs moved, 1 if a VIP did not move, and 2 if the state is
unknown.`

// Timing of moves.
const (
	// moveTimeout is the default of --timeout. A handover normally takes less than a second.
	moveTimeout  = 30 * time.Second
	pollInterval = 200 * time.Millisecond
	// cancelTimeout bounds the removal of the annotation.
	cancelTimeout = 10 * time.Second
)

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
	facts, names, err := conn.resolve(ctx, arg)
	if err != nil {
		return err
	}
	mover := mover{connection: conn, cluster: explain.New(facts), out: out, timeout: timeout}
	if err := mover.checkFacts(facts); err != nil {
		return err
	}
	for _, name := range names { // check all VIPs before the first one moves
		if err := mover.cluster.CheckMove(mover.cluster.VIP(name), node); err != nil {
			return &exitError{statusUnhealthy, err}
		}
	}
	for _, name := range names {
		if err := mover.move(ctx, name, node); err != nil {
			return err
		}
	}
	return nil
}

// mover moves VIPs to other nodes.
type mover struct {
	connection *connection
	cluster    *explain.Cluster
	out        io.Writer
	timeout    time.Duration
}

// checkFacts returns an error if some data could not be read. Moves need complete data.
func (m *mover) checkFacts(facts explain.Facts) error {
	if len(facts.Unread) > 0 {
		return errors.New("nothing was moved, because some data could not be read: " +
			strings.Join(facts.Unread, "; "))
	}
	return nil
}

// move moves a VIP to a node and prints the result. It always removes the annotation.
func (m *mover) move(ctx context.Context, name, node string) (err error) {
	vip, err := m.get(ctx, name)
	if err != nil {
		return err
	}
	addr, from := vip.Spec.Address, cmp.Or(vip.Status.Node, m.cluster.Holder(name))
	if err := m.cluster.CheckMove(vip, node); err != nil {
		return &exitError{statusUnhealthy, err}
	}
	if vip.Status.Node == node {
		fmt.Fprintf(m.out, "%s is already on %s\n", addr, node)
		return nil
	}
	defer func() {
		err = errors.Join(err, m.cancelRequest(context.WithoutCancel(ctx), name, node))
	}()
	started := time.Now()
	if err := m.requestMove(ctx, name, node); err != nil {
		return err
	}
	if err := m.waitForMove(ctx, name, node); err != nil {
		return &exitError{statusUnhealthy, fmt.Errorf("%s did not move from %s to %s: %w; "+
			"kubectl fairlead why %s shows its state",
			addr, from, node, err, addr)}
	}
	fmt.Fprintf(m.out, "%s moved from %s to %s in %s\n",
		addr, from, node, time.Since(started).Round(100*time.Millisecond))
	return nil
}

func (m *mover) get(ctx context.Context, name string) (*v1alpha1.VIP, error) {
	vip, err := m.connection.clients.Fairlead.FairleadV1alpha1().VIPs().Get(ctx, name,
		metav1.GetOptions{})
	if err != nil {
		return nil, fmt.Errorf("read VIP %s: %w", name, err)
	}
	return vip, nil
}

func (m *mover) requestMove(ctx context.Context, name, node string) error {
	patch, err := json.Marshal(
		map[string]any{
			"metadata": map[string]any{
				"annotations": map[string]any{v1alpha1.AnnotationMoveTo: node},
			},
		},
	)
	if err != nil {
		return err
	}
	_, err = m.connection.clients.Fairlead.FairleadV1alpha1().VIPs().Patch(ctx, name,
		types.MergePatchType, patch, metav1.PatchOptions{})
	if err != nil {
		return fmt.Errorf("request the move of VIP %s: %w", name, err)
	}
	return nil
}

// waitForMove waits until the status of a VIP names the node.
func (m *mover) waitForMove(ctx context.Context, name, node string) error {
	limited, cancel := context.WithTimeoutCause(ctx, m.timeout,
		fmt.Errorf("timed out after %s", m.timeout))
	defer cancel()
	var failed error
	for {
		if vip, err := m.get(limited, name); err == nil && vip.Status.Node == node {
			return nil
		} else if apierrors.IsNotFound(err) {
			return err
		} else if err != nil && limited.Err() == nil {
			failed = err
		}
		select {
		case <-limited.Done():
			return errors.Join(context.Cause(limited), failed)
		case <-time.After(pollInterval):
		}
	}
}

// cancelRequest removes the annotation, unless its value has changed.
func (m *mover) cancelRequest(ctx context.Context, name, node string) error {
	ctx, cancel := context.WithTimeout(ctx, cancelTimeout)
	defer cancel()
	path := "/metadata/annotations/" + strings.ReplaceAll(v1alpha1.AnnotationMoveTo, "/", "~1")
	patch, err := json.Marshal([]map[string]string{
		{"op": "test", "path": path, "value": node}, {"op": "remove", "path": path},
	})
	if err != nil {
		return err
	}
	_, err = m.connection.clients.Fairlead.FairleadV1alpha1().VIPs().Patch(ctx, name,
		types.JSONPatchType, patch, metav1.PatchOptions{})
	if err == nil || apierrors.IsNotFound(err) {
		return nil
	}
	if vip, again := m.get(ctx, name); again == nil &&
		vip.Annotations[v1alpha1.AnnotationMoveTo] != node {
		return nil
	}
	return fmt.Errorf("VIP %s still has annotation %s=%s and moves to this node whenever "+
		"possible: remove the annotation with kubectl annotate vips.fairlead.dev %s %s-: %w",
		name, v1alpha1.AnnotationMoveTo, node, name, v1alpha1.AnnotationMoveTo, err)
}
