package speaker

import (
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/fairlead/fairlead/pkg/election/leasefmt"
	"github.com/fairlead/fairlead/pkg/kube"
)

// maxCalicoWait limits how long a node waits for Calico after a boot, because a removed Calico leaves its condition behind.
// If the limit is too short, a slow Calico loses the node's share of the traffic. If it is too long, other nodes carry that share.
const maxCalicoWait = 2 * time.Minute

// calicoWait tells whether Calico has yet to program this node after a boot. Calico sets NetworkUnavailable only if it is stopped
// in order, so after a loss of power the Node still says that Calico is up. Each start of Calico writes the condition again.
type calicoWait struct {
	// previous is the last heartbeat of the node's previous speaker.
	previous *leasefmt.Info
	// deadline is zero before the first reconcile.
	deadline time.Time
}

// isPending reports whether the node has booted since its previous speaker ran, and Calico has not written its condition since.
// It requests a reconcile for the end of the wait.
func (w *calicoWait) isPending(p *pass, node *corev1.Node) bool {
	if w.deadline.IsZero() {
		w.previous = p.status.PreviousProcess.Info()
		w.deadline = p.now.Add(maxCalicoWait)
	}

	start := kube.CalicoStart(node)
	isOutdated := start != "" && start == w.previous.CalicoStart && w.previous.IsFromOtherBoot(node.Status.NodeInfo.BootID)
	if !isOutdated || !p.now.Before(w.deadline) {
		return false
	}
	p.requeueAfter(w.deadline.Sub(p.now))
	return true
}
