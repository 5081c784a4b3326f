package speaker

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/announce/bgp"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/plan"
)

// countsPause is the time between two changes of the counts of routes in a heartbeat, for each node of the
// cluster. Each change costs a write, and an event for all speakers.
const countsPause = 10 * time.Millisecond

// routeCounts has the sessions at the last change of the published counts.
type routeCounts struct {
	at       time.Time
	sessions []bgp.Session
}

// sessionsWithCounts returns the sessions. Their counts of routes may be some seconds old if nothing else changed.
func (r *routing) sessionsWithCounts() []bgp.Session {
	now := r.bgp.Router.Sessions()
	recent := time.Since(r.counts.at) < time.Duration(r.nodeCount)*countsPause
	if !slices.EqualFunc(r.counts.sessions, now, func(a, b bgp.Session) bool {
		if recent {
			a.Sent, a.Wanted = b.Sent, b.Wanted
		}
		return a == b
	}) {
		r.counts = routeCounts{time.Now(), now}
	}
	return r.counts.sessions
}

// sessions returns the state of all sessions that BGPPeers ask for, sorted by BGPPeer.
func (r *routing) sessions() []model.BGPSession {
	if r.bgp.Router == nil || len(r.peers)+len(r.failedSessions) == 0 {
		return nil
	}
	out := slices.Clone(r.failedSessions)
	for _, s := range r.sessionsWithCounts() {
		if name := r.peerNames[s.Router]; name != "" {
			out = append(out, model.BGPSession{
				Peer: name, Router: s.Router, Local: s.Local, Since: s.Since.UTC().Truncate(time.Second),
				Problem: s.Problem, NoIPv4: s.NoIPv4, NoIPv6: s.NoIPv6, NoHop: s.NoHop,
				Sent: s.Sent, Wanted: s.Wanted, Pending: s.Pending, BFDUp: s.BFDUp, BFDProblem: s.BFDProblem,
				NoExtendedHop: s.NoExtendedHop, NoRestart: s.NoRestart, Unused: r.routeChecker.unusedRoutes(s.Router),
			})
		}
	}
	slices.SortFunc(out, func(a, b model.BGPSession) int {
		return cmp.Or(cmp.Compare(a.Peer, b.Peer), a.Router.Compare(b.Router))
	})
	return out
}

// reportSessionChanges makes events about sessions that came up or ended.
func (r *routing) reportSessionChanges() {
	if r.bgp.Router == nil {
		return
	}
	peers := r.bgp.Peers.List()
	now := map[netip.Addr]bgp.Session{}
	for _, session := range r.bgp.Router.Sessions() {
		now[session.Router] = session
		last, known := r.reportedSessions[session.Router]
		if known && last.Problem == session.Problem || session.Problem == bgp.Connecting {
			continue
		}
		r.inheritsUntil = time.Time{}
		i := slices.IndexFunc(peers, func(p *v1alpha1.BGPPeer) bool {
			return p.Name == r.peerNames[session.Router]
		})
		if i < 0 {
			continue
		}
		if session.Problem == "" {
			r.config.Recorder.Event(peers[i], corev1.EventTypeNormal, v1alpha1.BGPReasonEstablished,
				fmt.Sprintf("node %s has a session with %s", r.config.Node, session.Router))
		} else {
			r.config.Recorder.Event(peers[i], corev1.EventTypeWarning, v1alpha1.BGPReasonDown,
				fmt.Sprintf("node %s has no session with %s: %s", r.config.Node, session.Router,
					session.Problem))
		}
	}
	r.reportedSessions = now
}

// ownSessions returns the node's established sessions, or at first those of its previous speaker. Otherwise a new speaker
// would give up its place among the announcers, and its first session would withdraw the routes.
func (s *Speaker) ownSessions(status election.Status) []model.Peering {
	if !s.heartbeatStarted {
		s.routing.inherited = model.Established(status.Reported[s.config.Node].Sessions)
	}
	established := model.Established(s.info.Sessions)
	if len(established) == 0 && time.Now().Before(s.routing.inheritsUntil) {
		return s.routing.inherited
	}
	return established
}

// sessionsOf returns the sessions of all living speakers, resting or not.
func (r *routing) sessionsOf(status election.Status) map[string][]model.BGPSession {
	all := make(map[string][]model.BGPSession, len(status.Speakers))
	for node, info := range status.Reported {
		if _, lives := status.Speakers[node]; !lives && !info.Resting {
			continue
		}
		all[node] = info.Sessions
	}
	all[r.config.Node] = r.sessions()
	return all
}

// peerReports are the statuses of BGPPeers to write in the background.
type peerReports struct {
	wakeUp chan struct{}
	mu     sync.Mutex
	wanted map[*v1alpha1.BGPPeer]v1alpha1.BGPPeerStatus
}

func newPeerReports() *peerReports { return &peerReports{wakeUp: make(chan struct{}, 1)} }

// reportPeers queues the statuses of the BGPPeers.
func (r *routing) reportPeers(nodes []plan.NodeInfo, sessions map[string][]model.BGPSession) {
	if r.bgp.Router == nil {
		return
	}
	wanted := map[*v1alpha1.BGPPeer]v1alpha1.BGPPeerStatus{}
	for _, peer := range r.bgp.Peers.List() {
		if status := plan.PeerStatus(peer, nodes, sessions); status != peer.Status {
			wanted[peer] = status
		}
	}
	r.statusQueue.mu.Lock()
	r.statusQueue.wanted = wanted
	r.statusQueue.mu.Unlock()
	if len(wanted) > 0 {
		wake(r.statusQueue.wakeUp)
	}
}

// run watches the BGPPeers, writes their statuses and checks the routes of the routers until the context ends.
func (r *routing) run(ctx context.Context, notify func()) {
	if r.bgp.Router == nil {
		return
	}
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { r.routeChecker.run(ctx, r.bgp.Network, notify) })
	work.Go(func() {
		if err := r.bgp.Peers.Run(ctx); err != nil && ctx.Err() == nil {
			klog.FromContext(ctx).Error(err, "No VIP is announced by BGP")
		}
	})
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.statusQueue.wakeUp:
		}
		r.statusQueue.mu.Lock()
		wanted := r.statusQueue.wanted
		r.statusQueue.mu.Unlock()
		for peer, status := range wanted {
			if err := r.bgp.Peers.WriteStatus(ctx, peer, status); err != nil && ctx.Err() == nil {
				klog.FromContext(ctx).Error(err, "Will retry")
				time.AfterFunc(retryAfter, func() { wake(r.statusQueue.wakeUp) })
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryAfter): // sessions come in groups
		}
	}
}

// noSessionAfter is how long all sessions must be missing until the VIPs count as unreachable. A
// restarted speaker needs a moment.
const noSessionAfter = 10 * time.Second

// reportRouting reports the sessions of all nodes. The result says why no router knows any VIP by BGP.
func (s *Speaker) reportRouting(status election.Status) reason.Finding {
	switch {
	case s.config.Isolated:
		return reason.Isolated.For()
	case s.routing.bgp.Router == nil:
		return reason.Finding{}
	case len(s.routing.bgp.Peers.List()) == 0:
		return reason.NoPeer.For()
	}
	sessions := s.routing.sessionsOf(status)
	s.routing.reportPeers(s.nodes.all, sessions)
	for _, of := range sessions {
		for _, session := range of {
			if session.Problem == "" || time.Since(session.Since) < noSessionAfter {
				return reason.Finding{}
			}
		}
	}
	return reason.NoSession.For()
}
