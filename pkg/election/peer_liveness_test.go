package election

import "testing"

func TestOnlyARealReplyEndsTheWaitForTheFirstOne(t *testing.T) {
	s := healthyState()
	unanswered := func(*State) {
		s.SetLiveness(map[string]PeerLiveness{"b": {UnansweredAt: sec(90)}, "c": {UnansweredAt: sec(90)}})
	}
	for _, step := range []struct {
		what   string
		change change
		at     float64
		awaits bool
	}{
		{"a normal start", unanswered, 91, false},
		{"nobody answers", unanswered, 94, true},
		{"a peer behind a firewall announces its restart", given(inRestart("b"), unanswered), 95, true},
		{"the peers are gone", given(neverHeard("b"), neverHeard("c")), 96, true},
		{"a peer has replied", silentSince("c", 97), 97, false},
	} {
		step.change(s)
		s.storePeerHealth(sec(step.at), Decision{})
		if got := s.Status(sec(step.at)).AwaitsFirstReply; got != step.awaits {
			t.Errorf("%s: AwaitsFirstReply = %t, want %t", step.what, got, step.awaits)
		}
	}
}

func TestWhenAHeartbeatIsStale(t *testing.T) {
	for name, test := range map[string]struct {
		given change
		stale bool
	}{
		"a short pause":          {given(heartbeatAt("c", 95), silentSince("c", 99)), false},
		"a longer one":           {given(heartbeatAt("c", 95), silentSince("c", 98)), true},
		"the peer still renews":  {given(heartbeatAt("c", 99), silentSince("c", 98)), false},
		"it has never responded": {given(heartbeatAt("c", 95), neverHeard("c")), false},
	} {
		s := healthyState()
		test.given(s)
		s.storePeerHealth(sec(100), Decide(sec(100), s.timing, s.view))
		if got := s.Status(sec(100)).Peers.Find("c").HeartbeatStale; got != test.stale {
			t.Errorf("%s: HeartbeatStale = %t, want %t", name, got, test.stale)
		}
	}
}
