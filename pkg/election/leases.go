package election

import (
	"strconv"
	"strings"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// Labels and annotations of Leases. The spec.holderIdentity of these Leases has the form NODE/EPOCH.
const (
	// LabelLease marks the Leases of speakers. The value is heartbeat, holder or roster.
	LabelLease    = v1alpha1.GroupName + "/lease"
	KindHeartbeat = "heartbeat"
	KindHolder    = "holder"

	// AnnotationReason is the reason why a VIP last moved, or why a heartbeat was revoked.
	AnnotationReason = v1alpha1.GroupName + "/reason"
	// AnnotationPrevious is the node that held a VIP before.
	AnnotationPrevious = v1alpha1.GroupName + "/previous-holder"

	// annotationSpeakerInfo describes the speaker's node to the other speakers, as JSON.
	annotationSpeakerInfo = v1alpha1.GroupName + "/speaker"
	// annotationRevokedBy names the speaker that last revoked this heartbeat.
	annotationRevokedBy = v1alpha1.GroupName + "/revoked-by"
	// annotationRevokedEpoch is the epoch that was revoked last.
	annotationRevokedEpoch = v1alpha1.GroupName + "/revoked-epoch"
	// annotationSuccessors names the successors for the VIPs of revoked epochs.
	annotationSuccessors = v1alpha1.GroupName + "/successors"
	// annotationWrittenBy is the identity of the speaker that wrote a holder Lease.
	annotationWrittenBy = v1alpha1.GroupName + "/written-by"
	// annotationRestartGrace is how long peers should wait for a restarting speaker, as a Go duration.
	annotationRestartGrace = v1alpha1.GroupName + "/restarts-within"
	// annotationActiveList names the speakers that take part in the election.
	annotationActiveList = v1alpha1.GroupName + "/roster"

	heartbeatPrefix = "speaker-"
	holderPrefix    = "vip-"
)

// HeartbeatName is the name of the heartbeat Lease of a node's speaker.
func HeartbeatName(node string) string { return heartbeatPrefix + node }

// HolderLeaseName is the name of the holder Lease of a VIP.
func HolderLeaseName(vip string) string { return holderPrefix + vip }

func isHolderLease(name string) bool { return strings.HasPrefix(name, holderPrefix) }

// holderIdentity returns the value for a Lease's spec.holderIdentity, NODE/EPOCH. It returns nil if the epoch is empty.
func (i Identity) holderIdentity() *string {
	if i.Epoch == "" {
		return nil
	}
	text := i.Node + "/" + i.Epoch
	return &text
}

func parseIdentity(text *string) Identity {
	if text == nil {
		return Identity{}
	}
	node, epoch, _ := strings.Cut(*text, "/")
	return Identity{Node: node, Epoch: epoch}
}

// fillHeartbeat writes a renewal into a heartbeat Lease. It keeps the annotations of the last revocation, so that peers
// still know that the VIPs of the revoked epoch are free after a new epoch has begun.
func fillHeartbeat(
	lease *coordinationv1.Lease, self Identity, info Info, lifetime time.Duration,
	now metav1.MicroTime,
) {
	lease.Name = HeartbeatName(self.Node)
	setKindLabel(lease, KindHeartbeat)
	lease.Annotations[annotationSpeakerInfo] = info.encode()
	delete(lease.Annotations, annotationRestartGrace)
	lease.Spec.LeaseDurationSeconds = new(int32(lifetime / time.Second))
	lease.Spec.RenewTime = &now
	setHolder(lease, self, now)
}

// markRestarting marks a heartbeat Lease as restarting, which asks peers to wait up to grace for the node's next
// speaker process.
func markRestarting(lease *coordinationv1.Lease, grace time.Duration) {
	lease.Annotations[annotationRestartGrace] = grace.String()
	lease.Spec.LeaseDurationSeconds = new(int32(grace / time.Second))
}

// RestartGraceOf returns how long peers should wait for the speaker of a heartbeat Lease, or 0 if
// the speaker does not restart.
func RestartGraceOf(lease *coordinationv1.Lease) time.Duration {
	grace, err := time.ParseDuration(lease.Annotations[annotationRestartGrace])
	if err != nil || lease.Spec.HolderIdentity == nil {
		return 0
	}
	return max(grace, 0)
}

// fillHolderLease records the holder of a VIP in a holder Lease. If the node changes, the Lease
// also gets the previous node and the reason.
func fillHolderLease(
	lease *coordinationv1.Lease, author Identity, previous string, move Move, now metav1.MicroTime,
) {
	lease.Name = HolderLeaseName(move.VIP)
	setKindLabel(lease, KindHolder)
	if previous != move.To.Node {
		lease.Annotations[AnnotationPrevious] = previous
		lease.Annotations[AnnotationReason] = move.Reason
	}
	lease.Annotations[annotationWrittenBy] = *author.holderIdentity()
	setHolder(lease, move.To, now)
}

// markRevoked clears the holderIdentity of a heartbeat Lease, and records which epoch was revoked, by which node and
// why.
func markRevoked(lease *coordinationv1.Lease, by, reason string) {
	if lease.Annotations == nil {
		lease.Annotations = map[string]string{}
	}
	lease.Annotations[annotationRevokedBy] = by
	lease.Annotations[AnnotationReason] = reason
	lease.Annotations[annotationRevokedEpoch] = parseIdentity(lease.Spec.HolderIdentity).Epoch
	lease.Spec.HolderIdentity = nil
}

// readHolderLease returns a holder Lease as it is stored. The caller must still apply any SuccessorRecord that has replaced
// the holder.
func readHolderLease(lease *coordinationv1.Lease) HolderLease {
	recorded := parseIdentity(lease.Spec.HolderIdentity)
	out := HolderLease{Holder: recorded, StoredHolder: recorded, Version: lease.ResourceVersion}
	if author, signed := lease.Annotations[annotationWrittenBy]; signed {
		out.Author = parseIdentity(&author)
	}
	return out
}

func setHolder(lease *coordinationv1.Lease, holder Identity, now metav1.MicroTime) {
	if parseIdentity(lease.Spec.HolderIdentity) == holder {
		return
	}
	lease.Spec.HolderIdentity = holder.holderIdentity()
	lease.Spec.AcquireTime = &now
	transitions := int32(0)
	if lease.Spec.LeaseTransitions != nil {
		transitions = *lease.Spec.LeaseTransitions + 1
	}
	lease.Spec.LeaseTransitions = &transitions
}

func setKindLabel(lease *coordinationv1.Lease, kind string) {
	if lease.Labels == nil {
		lease.Labels = map[string]string{}
	}
	if lease.Annotations == nil {
		lease.Annotations = map[string]string{}
	}
	lease.Labels[LabelLease] = kind
}

// parseResourceVersion returns a resourceVersion as a number. Kubernetes orders the versions of one
// resource since 1.35 (KEP-5504). Earlier releases used the versions of etcd, which are also
// ordered.
func parseResourceVersion(resourceVersion string) uint64 {
	number, err := strconv.ParseUint(resourceVersion, 10, 64)
	if err != nil {
		return 0
	}
	return number
}
