package handover

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// busyNode has a conntrack table that takes as long to read as Host allows.
type busyNode struct{ *fakeNode }

func (n busyNode) Passed() ([]model.Connection, error) {
	time.Sleep(listTimeout)
	return n.fakeNode.Passed()
}

func TestResetsAfterAFailureDoNotWaitForConntrack(t *testing.T) {
	runOnNode(t, func(t *testing.T, n *fakeNode) {
		const timeout = 400 * time.Millisecond
		view := holding(vip)
		view.Arrivals[0].IsFailover, view.Arrivals[0].Absence = true, NewAbsence("old", timeout, timeout, time.Now())
		view.Peer = func(netip.Addr) Peer { return Peer{Node: "old"} }

		var written model.Handovers
		var tickled []model.Connection
		laterView := view
		laterView.Arrivals = nil
		reconcile := func() {
			state := n.Update(laterView)
			n.Applied()
			n.locked(func() { written = state })
		}
		n.config.Kernel, n.config.Notify = busyNode{n}, reconcile
		n.config.Prompt = func(_ string, connections []model.Connection) { n.locked(func() { tickled = connections }) }
		n.silentSince = time.Now().Add(-timeout)
		n.pass(vip, false, netip.MustParseAddr("10.0.0.1"))
		n.Update(view)

		n.after(maxReturnWait)
		n.locked(func() {
			if len(written.Passing) != 1 || !written.Passing[0].Ending {
				t.Errorf("at the deadline the kernel has %+v", written.Passing)
			}
			if !slices.Equal(tickled, n.passed) {
				t.Errorf("the tickled connections are %v, want %v", tickled, n.passed)
			}
		})
		n.expectResets(t)
	})
}
