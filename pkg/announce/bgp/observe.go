package bgp

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/osrg/gobgp/v4/api"
)

const (
	// openTime is how long a router may be silent in a new connection until the session names this as
	// its problem. After hangTime the node tries anew: gobgp alone would wait for four minutes.
	openTime = 3 * time.Second
	hangTime = 15 * time.Second
)

// tally counts routes by family: see families.
type tally map[bool]int

// facts are what the server knows about a session.
type facts struct {
	wanted, sent tally
	export       export
	bfdUp        bool
	bfdTaken     bool
}

// observe records what gobgp has no event for: sent routes, BFD, and routers that keep silent.
func (s *Speaker) observe(now time.Time) error {
	ctx, all := context.Background(), map[string]*facts{}
	for router := range s.peers {
		all[router.String()] = &facts{
			wanted: s.wanted[router], sent: tally{}, export: s.exports[router], bfdTaken: s.bfd.taken,
		}
	}
	if err := s.server.ListPeer(ctx, &api.ListPeerRequest{EnableAdvertised: true}, func(peer *api.Peer) {
		for _, family := range peer.GetAfiSafis() {
			if f, state := all[peer.GetState().GetNeighborAddress()], family.GetState(); f != nil {
				f.sent[state.GetFamily().GetAfi() == api.Family_AFI_IP] += int(state.GetAdvertised())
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
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	for router, known := range s.log.all {
		if f := all[router.String()]; f != nil {
			known.observe(f, now)
		}
	}
	return nil
}

func (s *session) observe(f *facts, now time.Time) {
	s.Sent, s.Wanted = f.sent[true]+f.sent[false], f.wanted[true]+f.wanted[false]
	s.Pending, s.BFDUp, s.BFDProblem = false, false, ""
	if s.Problem != "" {
		s.Local = s.peer.local()
		if s.silentFor(now) > openTime {
			s.Problem = s.silent()
		}
		return
	}
	extended := f.export.hop4.IsUnspecified() && s.Router.Is6()
	carries := func(is4 bool) bool {
		hop := f.export.hop(is4)
		if is4 && extended {
			return s.offers.ipv4 && s.offers.mixedHops
		}
		return hop.IsValid() && (is4 && s.offers.ipv4 || !is4 && s.offers.ipv6)
	}
	s.NoIPv4, s.NoIPv6 = !carries(true), !carries(false)
	s.NoHop = s.NoIPv4 && s.offers.ipv4 || s.NoIPv6 && s.offers.ipv6
	s.NoExtendedHop = extended && s.offers.ipv4 && !s.offers.mixedHops
	for _, is4 := range families {
		s.Pending = s.Pending || carries(is4) && f.sent[is4] < f.wanted[is4]
	}
	switch {
	case !s.peer.BFD:
	case f.bfdTaken:
		s.BFDProblem, s.bfdSince = bfdTaken, now
	case f.bfdUp:
		s.BFDUp, s.bfdSince = true, now
	case now.Sub(s.Since) > bfdStart && now.Sub(s.bfdSince) > bfdStart:
		s.BFDProblem = bfdSilent
	}
}

// silentFor returns for how long the router has not answered the first message of a connection.
func (s *session) silentFor(now time.Time) time.Duration {
	if s.connectedAt.IsZero() {
		return 0
	}
	return now.Sub(s.connectedAt)
}

// silent explains a connection in which no message of the router arrives. The kernel of a router answers
// the first packet with the usual TTL, and its BGP program then lowers the TTL to 1.
func (s *session) silent() string {
	const text = "the router takes the connection and sends nothing: "
	if s.peer.Near {
		return text + "look whether its BGP program works"
	}
	return text + "it is not on a link of the node, so allow more hops there (FRR: ebgp-multihop)"
}

// hangs reports whether an attempt to open a session should be given up. It does so once for an attempt.
func (s *sessions) hangs(router netip.Addr, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.all[router]
	if known == nil || known.silentFor(now) < hangTime {
		return false
	}
	known.connectedAt = time.Time{}
	return true
}

// connected records that the node has sent its first message in a new connection.
func (s *sessions) connected(router netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.all[router]; known != nil && known.Problem != "" {
		known.connectedAt = time.Now()
	}
}
