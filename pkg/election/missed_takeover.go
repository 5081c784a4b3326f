package election

import "time"

// Peers replace a holder in less than a second, but its Lease stays confirmed for RenewDeadline. A holder that returns in
// between does not know of the takeover yet. Its gratuitous ARP would draw the clients back, and the connections that they
// open then would break. So after a sign of a takeover, it serves on but announces nothing until it has renewed its heartbeat.
// The phase Doubting would do the same, but also starts a move, for which these signs are too common.

// takeoverKnownWithin limits the wait for that renewal. By then the Lease is no longer confirmed, and probes have decided.
const takeoverKnownWithin = 5 * time.Second

// WithholdsAnnouncement reports whether this node must not send gratuitous ARP for a VIP now. A VIP that came just before the
// sign of a takeover, or after it, does not wait, because its clients may not know this node yet.
func (s *State) WithholdsAnnouncement(now Instant, vip string) bool {
	state, suspectedAt := s.view.States[vip], s.takeoverSuspectedAt
	isUnresolved := s.view.RenewedAt < suspectedAt && now < suspectedAt.Add(takeoverKnownWithin)
	isNew := state.Phase == Announcing && state.Since.Add(maxBindTime) >= suspectedAt
	return isUnresolved && !isNew && state.Phase != Defending
}

// suspectTakeoverIfCutOff takes the loss of all peers as a sign of a takeover.
func (s *State) suspectTakeoverIfCutOff(now Instant, decision Decision) {
	if decision.AllPeersSilent && !s.status.AllPeersSilent {
		s.takeoverSuspectedAt = now
	}
}

// suspectTakeoverBy takes a peer's announcement of a VIP of this node as a sign of a takeover. A node that has paused gets no other.
// The previous holder does not count during the transfer, and a peer that keeps announcing cannot keep this node silent.
func (s *State) suspectTakeoverBy(now Instant, peer, vip string) {
	state := s.view.States[vip]
	isSettled := state.Phase == Announcing && now >= state.Since.Add(s.timing.TransferMax)
	isNews := s.takeoverSuspectedAt == 0 || now >= s.takeoverSuspectedAt.Add(2*takeoverKnownWithin)
	if peer != "" && isSettled && isNews {
		s.takeoverSuspectedAt = now
	}
}
