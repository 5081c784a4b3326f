package bgp

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/osrg/gobgp/v4/api"
)

const (
	// These timeouts apply if a router does not answer the node's OPEN message. After openWarnAfter, the silence is reported
	// as the session's problem. After openTimeout, the node closes the connection and tries again, because gobgp alone
	// would wait for four minutes. Shorter times would report or interrupt a router that is merely slow.
	openWarnAfter = 3 * time.Second
	openTimeout   = 15 * time.Second
	// maxRetryPause is the longest wait after a failed attempt before the speaker restarts the session. gobgp doubles
	// its own wait after each rejection, up to two minutes. The value lies between gobgp's waits of 8 and 16 s, so that
	// the restart does not interrupt an attempt in progress.
	maxRetryPause = 9 * time.Second
)

// routeCounts counts routes by family.
type routeCounts struct{ ipv4, ipv6 int }

func (t *routeCounts) add(is4 bool, routes int) {
	if is4 {
		t.ipv4 += routes
	} else {
		t.ipv6 += routes
	}
}

func (t *routeCounts) forFamily(is4 bool) int {
	if is4 {
		return t.ipv4
	}
	return t.ipv6
}

// sessionStats are the counters and the BFD state that gobgp has for a session.
type sessionStats struct {
	wantedRoutes, sentRoutes routeCounts
	exportSettings           exportSettings
	bfdUp                    bool
	bfdPortsInUse            bool
}

// pollSessions reads the state for which gobgp has no events: the number of sent routes, the BFD state, and whether a
// router has failed to send its OPEN message.
func (s *Speaker) pollSessions(now time.Time) error {
	ctx := context.Background()
	all := map[string]*sessionStats{}
	for router := range s.peers {
		all[router.String()] = &sessionStats{
			wantedRoutes: s.wantedRouteCounts[router], exportSettings: s.exportSettings[router], bfdPortsInUse: s.bfdPorts.inUse,
		}
	}

	if err := s.server.ListPeer(ctx, &api.ListPeerRequest{EnableAdvertised: true}, func(peer *api.Peer) {
		for _, family := range peer.GetAfiSafis() {
			if f, state := all[peer.GetState().GetNeighborAddress()], family.GetState(); f != nil {
				f.sentRoutes.add(state.GetFamily().GetAfi() == api.Family_AFI_IP, int(state.GetAdvertised()))
			}
		}
	}); err != nil {
		return fmt.Errorf("count the routes that were sent: %w", err)
	}
	s.server.ListBfdPeer(ctx, func(router string, state *api.BfdPeerState) {
		if f := all[router]; f != nil {
			f.bfdUp = state.GetSessionState() == api.BfdSessionState_BFD_SESSION_STATE_UP
		}
	})

	s.sessions.mu.Lock()
	defer s.sessions.mu.Unlock()
	for router, known := range s.sessions.byRouter {
		if f := all[router.String()]; f != nil {
			known.applyStats(f, now)
		}
	}
	return nil
}

func (s *session) applyStats(f *sessionStats, now time.Time) {
	s.Sent = f.sentRoutes.ipv4 + f.sentRoutes.ipv6
	s.Wanted = f.wantedRoutes.ipv4 + f.wantedRoutes.ipv6
	s.Pending = false
	s.BFDUp = false
	s.BFDProblem = ""

	if s.Problem != "" {
		s.Local = s.peer.localAddress()
		if s.timeAwaitingOpen(now) > openWarnAfter {
			s.Problem = s.explainSilence()
		}
		return
	}

	extended := f.exportSettings.nextHop4.IsUnspecified() && s.Router.Is6()
	carries := func(is4 bool) bool {
		hop := f.exportSettings.nextHop(is4)
		if is4 && extended {
			return s.capabilities.ipv4 && s.capabilities.extendedNextHop
		}
		return hop.IsValid() && s.capabilities.acceptsFamily(is4)
	}

	s.NoIPv4 = !carries(true)
	s.NoIPv6 = !carries(false)
	lacksHop4 := s.NoIPv4 && s.capabilities.ipv4
	lacksHop6 := s.NoIPv6 && s.capabilities.ipv6
	s.NoHop = lacksHop4 || lacksHop6
	s.NoExtendedHop = extended && s.capabilities.ipv4 && !s.capabilities.extendedNextHop
	for _, is4 := range families {
		if carries(is4) && f.sentRoutes.forFamily(is4) < f.wantedRoutes.forFamily(is4) {
			s.Pending = true
		}
	}

	switch {
	case !s.peer.BFD:
	case f.bfdPortsInUse:
		s.BFDProblem = bfdPortsProblem
		s.bfdWaitStart = now
	case f.bfdUp:
		s.BFDUp = true
		s.bfdWaitStart = now
	case now.Sub(s.Since) > bfdStartTimeout && now.Sub(s.bfdWaitStart) > bfdStartTimeout:
		s.BFDProblem = s.explainMissingBFD(now)
	}
}

// timeAwaitingOpen returns for how long the router has not answered the OPEN message of a connection.
func (s *session) timeAwaitingOpen(now time.Time) time.Duration {
	if s.openSentAt.IsZero() {
		return 0
	}
	return now.Sub(s.openSentAt)
}

// explainSilence explains a TCP connection on which the router sends no BGP message. The usual cause is a router that
// is several hops away and has no multihop setting: its kernel completes the TCP handshake with the normal TTL, and its
// BGP daemon then lowers the TTL to 1.
func (s *session) explainSilence() string {
	const text = "the router accepts the TCP connection but sends no BGP messages. "
	if s.peer.Near {
		return text + "Check that its BGP daemon is working"
	}
	return text + "The router is not directly connected to the node, so allow more hops on the router (in FRR, ebgp-multihop)"
}

// needsRestart reports whether a session that is down should be restarted, because the router has not answered for openTimeout or
// gobgp has not retried for maxRetryPause.
func (s *sessionTracker) needsRestart(router netip.Addr, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.byRouter[router]
	if known == nil || known.Problem == "" {
		return false
	}
	pausesTooLong := !known.failedAt.IsZero() && now.Sub(known.failedAt) >= maxRetryPause
	return pausesTooLong || known.timeAwaitingOpen(now) >= openTimeout
}

// recordOpenSent records that the node has sent its OPEN message in a new connection.
func (s *sessionTracker) recordOpenSent(router netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.byRouter[router]; known != nil && known.Problem != "" {
		known.openSentAt = time.Now()
		known.failedAt = time.Time{}
	}
}
