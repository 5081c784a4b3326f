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

// Succession names a successor for each VIP of a revoked epoch. The succession is part of the
// write that revokes the epoch, so all VIPs of a dead node change hands at once, however many
// there are. The successors write the holder Leases later.
//
// The holder of a VIP follows from all Leases at one version of the API server: see
// Successions.holder. The watch brings versions in their order, and no speaker uses the
// succession of a peer before the watch brought it. So every speaker that uses a succession knows
// all earlier writes, including writes that the author of the succession did not know. Later writes of the revoked
// epoch are void.
type Succession struct {
	// Successors get the VIPs, by name of the VIP.
	Successors map[string]Identity
	// Reason is why the epoch was revoked. WrittenAt is the time of the revocation by the author's clock. Both are for
	// display.
	Reason    string
	WrittenAt time.Time
	// Version is the resourceVersion of the heartbeat when the succession was written.
	Version uint64
}

// Successions are the successions of revoked epochs.
type Successions map[Identity]Succession

// resolveHolder returns the holder of a VIP.
func (s Successions) resolveHolder(vip string, lease HolderLease) Identity {
	if revoked := s.revokedHolderChain(vip, lease); len(revoked) > 0 {
		return s[revoked[len(revoked)-1]].Successors[vip]
	}
	return lease.InLease
}

// revokedHolderChain returns the revoked epochs that passed a VIP on, in order: the epoch in the holder Lease,
// then the successors that were revoked later. A holder Lease that a revoked epoch wrote after its
// revocation is void, because the write was under way at the time.
func (s Successions) revokedHolderChain(vip string, lease HolderLease) (revoked []Identity) {
	if len(s) == 0 {
		return nil
	}
	holder := lease.InLease
	if succession, ok := s[lease.Author]; ok && parseResourceVersion(lease.Version) > succession.Version {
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

// wireSuccession is a Succession in the annotation of a heartbeat. The annotation lists
// successions by epoch.
type wireSuccession struct {
	Successors map[string][]string `json:"successors"` // VIPs by identity of the successor
	Reason     string              `json:"reason,omitempty"`
	WrittenAt  time.Time           `json:"written"`
	// Version is empty in the write that adds the succession, and then means the version of this
	// write.
	Version string `json:"version,omitempty"`
}

// decodeSuccessions reads the successions of a node's epochs from its heartbeat.
func decodeSuccessions(node string, heartbeat *coordinationv1.Lease) (Successions, error) {
	text := heartbeat.Annotations[annotationSuccessors]
	if text == "" {
		return nil, nil
	}
	var wire map[string]wireSuccession
	if err := json.Unmarshal([]byte(text), &wire); err != nil {
		return nil, fmt.Errorf("read annotation %s: %w", annotationSuccessors, err)
	}
	successions := Successions{}
	for epoch, in := range wire {
		out := Succession{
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
		successions[Identity{Node: node, Epoch: epoch}] = out
	}
	return successions, nil
}

// maxSuccessionSize bounds a succession in bytes. There is room for some 4,000 VIPs. Two
// successions fit into the 256 KiB that the annotations of an object may have. Candidates acquire
// further VIPs one by one.
const maxSuccessionSize = 80 << 10

// successionEntrySize returns the size of a VIP in a succession, in bytes.
func successionEntrySize(vip string) int { return len(vip) + len(`"",`) }

// fitInHeartbeat reports whether there is room for all successions in one heartbeat.
func (s Successions) fitInHeartbeat() bool {
	size := 0
	for _, succession := range s {
		for vip := range succession.Successors {
			size += successionEntrySize(vip)
		}
	}
	return size <= 2*maxSuccessionSize
}

// writeSuccessions replaces the successions in a heartbeat.
func writeSuccessions(heartbeat *coordinationv1.Lease, successions Successions) {
	delete(heartbeat.Annotations, annotationSuccessors)
	wire := map[string]wireSuccession{}
	for revoked, in := range successions {
		out := wireSuccession{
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
	if text, err := json.Marshal(wire); err == nil { // strings and times always have a JSON form
		heartbeat.Annotations[annotationSuccessors] = string(text)
	}
}

// stillNeeded returns the successions of a node on which the holder of any VIP depends.
func (s Successions) stillNeeded(node string, leases map[string]HolderLease) Successions {
	out := Successions{}
	for vip, lease := range leases {
		for _, revoked := range s.revokedHolderChain(vip, lease) {
			if revoked.Node == node {
				out[revoked] = s[revoked]
			}
		}
	}
	return out
}
