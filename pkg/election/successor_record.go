package election

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
)

// SuccessorRecord names a successor for each VIP of a revoked epoch. It is stored in the heartbeat Lease by the same write
// that revokes the epoch, so all VIPs of a dead node move at once, however many there are. The successors update the
// holder Leases later.
//
// So the holder of a VIP depends on several Leases (Successions.resolveHolder), and all speakers must reach the same
// result. They do, because the watch delivers writes in order, and a speaker uses a peer's succession only after the
// watch has delivered it. The speaker then knows all earlier writes, even those that the author of the succession did
// not know. Later writes by the revoked epoch are ignored.
type SuccessorRecord struct {
	// Successors maps the name of each VIP to its next holder.
	Successors map[string]Identity
	// Reason is why the epoch was revoked. WrittenAt is the time of the revocation by the author's clock. Both are for
	// display.
	Reason    string
	WrittenAt time.Time
	// Version is the resourceVersion of the heartbeat when the succession was written.
	Version uint64
}

// SuccessorRecords maps each revoked epoch to the SuccessorRecord that names the next holders of its VIPs.
type SuccessorRecords map[Identity]SuccessorRecord

// resolveHolder returns the holder of a VIP: the identity in its Lease or, if that epoch was revoked, the last
// successor.
func (s SuccessorRecords) resolveHolder(vip string, lease HolderLease) Identity {
	if revoked := s.revokedHolderChain(vip, lease); len(revoked) > 0 {
		return s[revoked[len(revoked)-1]].Successors[vip]
	}
	return lease.StoredHolder
}

// revokedHolderChain returns the revoked epochs through which a VIP has passed, in order: the epoch in the holder
// Lease, and then each successor that was revoked in turn. If a revoked epoch wrote the holder Lease after its
// revocation, that write was still in flight and is ignored: the chain starts at the author.
func (s SuccessorRecords) revokedHolderChain(vip string, lease HolderLease) (revoked []Identity) {
	if len(s) == 0 {
		return nil
	}
	holder := lease.StoredHolder
	if successorRecord, ok := s[lease.Author]; ok && parseResourceVersion(lease.Version) > successorRecord.Version {
		holder = lease.Author
	}
	for range len(s) {
		successor, ok := s[holder].Successors[vip]
		if !ok {
			break
		}
		revoked = append(revoked, holder)
		holder = successor
	}
	return revoked
}

// wireSuccessorRecord is a SuccessorRecord in the annotation of a heartbeat. The annotation lists
// successions by epoch.
type wireSuccessorRecord struct {
	Successors map[string][]string `json:"successors"` // VIPs by identity of the successor
	Reason     string              `json:"reason,omitempty"`
	WrittenAt  time.Time           `json:"written"`
	// Version is the resourceVersion of the write that added the succession. That write cannot know its own version and
	// leaves the field empty, so readers then use the version of the heartbeat.
	Version string `json:"version,omitempty"`
}

// decodeSuccessorRecords reads the successions of a node's epochs from its heartbeat.
func decodeSuccessorRecords(node string, heartbeat *coordinationv1.Lease) (SuccessorRecords, error) {
	text := heartbeat.Annotations[annotationSuccessors]
	if text == "" {
		return nil, nil
	}
	var wire map[string]wireSuccessorRecord
	if err := json.Unmarshal([]byte(text), &wire); err != nil {
		return nil, fmt.Errorf("read annotation %s: %w", annotationSuccessors, err)
	}
	successorRecords := SuccessorRecords{}
	for epoch, in := range wire {
		out := SuccessorRecord{
			Successors: map[string]Identity{}, Reason: in.Reason, WrittenAt: in.WrittenAt,
			Version: parseResourceVersion(in.Version),
		}
		if in.Version == "" {
			out.Version = parseResourceVersion(heartbeat.ResourceVersion)
		}
		for identity, vips := range in.Successors {
			for _, vip := range vips {
				out.Successors[vip] = parseIdentity(&identity)
			}
		}
		successorRecords[Identity{Node: node, Epoch: epoch}] = out
	}
	return successorRecords, nil
}

// maxSuccessorRecordSize limits a succession, in bytes, to about 4,000 VIPs. Two successions of this size fit into the
// 256 KiB that Kubernetes allows for the annotations of an object. Any further VIPs become free, and candidates acquire
// them one by one.
const maxSuccessorRecordSize = 80 << 10

// successorRecordEntrySize returns the size of a VIP in a succession, in bytes.
func successorRecordEntrySize(vip string) int { return len(vip) + len(`"",`) }

// fitInHeartbeat reports whether there is room for all successions in one heartbeat.
func (s SuccessorRecords) fitInHeartbeat() bool {
	size := 0
	for _, successorRecord := range s {
		for vip := range successorRecord.Successors {
			size += successorRecordEntrySize(vip)
		}
	}
	return size <= 2*maxSuccessorRecordSize
}

// writeSuccessorRecords replaces the successions in a heartbeat.
func writeSuccessorRecords(heartbeat *coordinationv1.Lease, successorRecords SuccessorRecords) {
	delete(heartbeat.Annotations, annotationSuccessors)
	wire := map[string]wireSuccessorRecord{}
	for revoked, in := range successorRecords {
		out := wireSuccessorRecord{
			Successors: map[string][]string{}, Reason: in.Reason, WrittenAt: in.WrittenAt,
		}
		if in.Version > 0 {
			out.Version = strconv.FormatUint(in.Version, 10)
		}
		for _, vip := range slices.Sorted(maps.Keys(in.Successors)) {
			identity := *in.Successors[vip].holderIdentity()
			out.Successors[identity] = append(out.Successors[identity], vip)
		}
		wire[revoked.Epoch] = out
	}
	if len(wire) == 0 {
		return
	}
	if text, err := json.Marshal(wire); err == nil {
		heartbeat.Annotations[annotationSuccessors] = string(text)
	}
}

// stillNeededForNode returns the successions of a node's epochs that still determine the holder of some VIP, because the
// holder Lease has not been updated yet.
func (s SuccessorRecords) stillNeededForNode(node string, leases map[string]HolderLease) SuccessorRecords {
	out := SuccessorRecords{}
	for vip, lease := range leases {
		for _, revoked := range s.revokedHolderChain(vip, lease) {
			if revoked.Node == node {
				out[revoked] = s[revoked]
			}
		}
	}
	return out
}
