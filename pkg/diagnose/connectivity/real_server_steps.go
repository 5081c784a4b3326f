package connectivity

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const stepDSR = "DSR"

// callerBypassesDSR reports whether this machine itself has the VIP of a DSR frontend. Its connections then go to one
// backend's own address instead of taking the DSR path, so they say nothing about real clients.
func (j *judge) callerBypassesDSR() bool {
	if j.frontend == nil || !j.callerHasVIP() {
		return false
	}
	return (!isMasqueraded(j.frontend) || reason.HasRealServers(j.frontend)) && !j.masqueradesAll()
}

// masqueradesAll reports whether the frontend has backends and all of them are reached with the forwarding mode
// Masquerade instead of direct server return (DSR).
func (j *judge) masqueradesAll() bool {
	for _, t := range j.backends {
		if t.worst.DSR {
			return false
		}
	}
	return len(j.backends) > 0
}

// acceptsAtVIP reports whether a real server has accepted a SYN for the VIP.
func (b Backend) acceptsAtVIP() bool {
	return b.RealServer != nil && b.RealServer.Reply == model.SYNAccepted
}

// realServerSteps judges the DSR path to each Static backend. It skips a backend that fails at its own address, because
// backendSteps already reports that with a cause.
func (j *judge) realServerSteps() (steps []Step) {
	if !reason.HasRealServers(j.frontend) {
		return nil
	}
	for _, t := range j.backends {
		if !t.worst.DSR || t.worst.Excluded || len(t.fails) > 0 {
			continue
		}
		if s := j.realServerStep(t); s.Name != "" {
			s.Result = s.Seen
			s.Seen = t.name() + ": " + s.Seen
			s.Backend = t.addr.String()
			steps = append(steps, s)
		}
	}
	return steps
}

// realServerStep returns the worst result of the nodes' direct server return (DSR) probes of one backend. Only the
// nodes that serve the VIP count, unless none of them has answered the query. It returns a zero Step if no such probe
// exists, as when the backend is the probing node itself.
func (j *judge) realServerStep(t *probedBackend) (worst Step) {
	severity := map[State]int{Untried: 1, OK: 2, Warning: 3, Broken: 4}
	for _, node := range slices.Sorted(maps.Keys(t.byNode)) {
		probe := t.byNode[node]
		othersServe := len(j.serving) > 0 && !slices.Contains(j.serving, node)
		if probe.RealServer == nil || othersServe {
			continue
		}
		if s := j.judgeRealServer(t, node, probe.RealServer); severity[s.State] > severity[worst.State] {
			worst = s
		}
	}
	return worst
}

func (j *judge) judgeRealServer(t *probedBackend, node string, found *RealServer) Step {
	seen := func(state State, format string, args ...any) Step {
		return j.newStep(stepDSR, state, "from %s: "+format, append([]any{node}, args...)...)
	}
	callerFails := j.callerFails() && !j.callerBypassesDSR()
	clientFails := callerFails || (j.fails(j.nodeCall()) && !j.nodeMayBeExcluded())

	switch {
	case found.Reply == model.SYNAccepted && brokenShare*found.Stuck > found.Stuck+found.Answered:
		return j.stuckClientsStep(t.addr.Addr(), node, found)
	case found.Reply == model.SYNAccepted:
		return seen(OK, "accepts connections to the VIP")
	case found.Completed > 0 && !found.StillTrying:
		return seen(OK, "clients complete their handshakes")
	case j.clientReachesAllBackends():
		return j.newStep(stepDSR, OK, "the test connections to the VIP succeeded")
	case found.Reply == model.SYNRefused && j.frontend.IsRange():
		return seen(OK, "responds at the VIP, although the first port of the range is closed")
	case found.Reply == model.SYNRefused:
		return seen(Broken, "refuses connections to the VIP").because(j.whyNoDSR(t, found))
	case found.Gateway.IsValid() && !t.worst.Tunnel:
		return seen(Broken, "the route leads through router %s", found.Gateway).because(j.whyNoDSR(t, found))
	case found.Reply == "" && found.StillTrying:
		return seen(Broken, "client connections never complete their handshake").because(j.whyNoDSR(t, found))
	case found.Reply == "":
		return seen(Untried, "%s", found.Skipped)
	case found.Gateway.IsValid() && !clientFails && found.Stuck == 0:
		// The server is behind a router, and its reply to the probe has the VIP as source address. Routers often drop a
		// packet that comes from elsewhere with a source address in their own subnet, so the missing reply does not
		// prove a fault.
		return seen(Untried, "no reply to a SYN for the VIP, but a router may filter replies to the {node}. Test from a client. "+
			"If that fails, check the server's tunnel device and rp_filter")
	case found.AllAnswered && !clientFails:
		// The server has just lost the VIP, or it routes its replies past this node. The step is Broken for both, because
		// only a new client shows the difference.
		cause := j.whyNoDSR(t, found)
		return seen(Broken, "no reply to a SYN for the VIP, although earlier clients completed their handshakes").
			because(cause.WithRemedy(reason.ServedBefore.For(cause.In(j.Wording).Remedy())))
	}
	return seen(Broken, "no reply to a SYN for the VIP").because(j.whyNoDSR(t, found))
}

// stuckClientsStep reports clients whose handshakes with a DSR server never complete. The step is only a warning if the
// clients have stopped trying, because IPVS keeps their entries for a minute after the server is fixed. It is also only
// a warning while other clients succeed, because the stuck source IP may be forged.
func (j *judge) stuckClientsStep(server netip.Addr, node string, found *RealServer) Step {
	s := j.newStep(stepDSR, Warning, "%d client connections through %s never completed their handshake in the last minute", found.Stuck, node)
	s = s.because(reason.RealServerRepliesLost.For(server, found.StuckClient))
	switch {
	case !found.StillTrying:
		s.Remedy = "if you have just fixed the server, test again in a minute. Otherwise, " + s.Remedy
	case found.Stuck >= minHalfOpen && found.Completed == 0:
		s.State = Broken
	}
	return s
}

// clientReachesAllBackends reports whether a client of the test got all its answers, and has probably used every backend.
func (j *judge) clientReachesAllBackends() bool {
	call := j.call
	if !j.callerPassesAsClient() {
		call = j.nodeCall()
	}
	spreads := slices.Contains([]string{"", "mh", "rr"}, string(j.frontend.Scheduler)) && j.frontend.AffinitySeconds == 0
	// If the client made this many connections per backend, the chance that a given backend got none of them is below
	// 1%.
	const callsPerBackend = 5
	triedAll := len(j.backends) == 1 || (spreads && call.Tried >= callsPerBackend*len(j.backends))
	return j.passes(call) && triedAll
}

// whyNoDSR says why packets for the VIP get no reply from a server.
func (j *judge) whyNoDSR(t *probedBackend, found *RealServer) reason.Finding {
	server := t.addr.Addr()
	switch {
	case found.Reply == model.SYNRefused:
		return reason.RealServerRefuses.For(server, netip.AddrPortFrom(j.addr, uint16(j.frontend.Port)))
	case t.worst.Tunnel && j.addr.Is4():
		return reason.TunnelUnanswered.For(server, j.addr, reason.RealServerSetup(j.addr, true), "4 (IPIP)")
	case t.worst.Tunnel:
		return reason.TunnelUnanswered.For(server, j.addr, reason.RealServerSetup(j.addr, true), "41 (IPv6 in IPv6)")
	case found.Gateway.IsValid():
		return reason.RealServerBehindRouter.For(server, found.Gateway, reason.RealServerSetup(j.addr, true))
	}
	return reason.DirectUnanswered.For(server, j.addr, reason.RealServerSetup(j.addr, false))
}
