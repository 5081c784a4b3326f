package election

import "testing"

func TestWhenAHolderWithholdsItsAnnouncements(t *testing.T) {
	heard := func(mac string, at float64) change {
		return func(s *State) {
			s.nodeByMAC["peer"] = "b"
			s.HeardAnnouncement(sec(at), theVIP, mac)
		}
	}
	lostPeers := func(at float64) change {
		return func(s *State) { s.suspectTakeoverIfCutOff(sec(at), Decision{AllPeersSilent: true}) }
	}
	for name, test := range map[string]struct {
		change change
		want   bool
	}{
		"it has lost all peers":           {lostPeers(99.5), true},
		"a peer announces the VIP":        {heard("peer", 99.5), true},
		"it has renewed since":            {given(lostPeers(99.5), renewedAt(99.6)), false},
		"the API server stays down":       {given(inOutage, lostPeers(94)), false},
		"it has taken the VIP since":      {given(lostPeers(99.5), inPhase(Announcing, "", 99.9)), false},
		"it takes precedence":             {given(heard("peer", 99.5), inPhase(Defending, "b", 99.5)), false},
		"a stranger announces the VIP":    {heard("stranger", 99.5), false},
		"the previous holder still does":  {given(inPhase(Announcing, "", 96), heard("peer", 99.5)), false},
		"the peer goes on after renewals": {given(heard("peer", 98), heard("peer", 99.5)), false},
	} {
		s := healthyState()
		given(holding, renewedAt(99), test.change)(s)
		if got := s.WithholdsAnnouncement(sec(100), theVIP); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}
