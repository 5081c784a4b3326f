package speaker

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// askRoutersEvery is the time between two packets. Linux sends no more ICMP errors to one host.
	askRoutersEvery = time.Second
	// answersAlike is how many equal answers make a verdict. A router needs a moment for a new route.
	answersAlike = 2
	// The time until the next question, for a route that a router lacks and for any other.
	askLackingAgain = 5 * time.Second
	askOthersAgain  = 5 * time.Minute
)

// acceptance finds the routes that a router has got and does not use. BGP does not tell. So one node of
// each router hands the router packets for the VIPs, and listens for ICMP errors.
type acceptance struct {
	mu      sync.Mutex
	answers map[question]*verdict
}

// question asks whether a router has a route. A new session makes new questions.
type question struct {
	link              string
	router, from, vip netip.Addr
	since             time.Time
}

type verdict struct {
	lacks bool
	last  bool // answer
	alike int  // answers in a row
	due   time.Time
}

// askRouters sets the questions: the VIPs that were sent to the routers whose first node this is.
func (r *routing) askRouters(speakers map[string]election.Info) {
	var questions []question
	for _, session := range r.sessions() {
		link := r.near[session.Router]
		if link == "" || session.Problem != "" || hasEarlierNode(speakers, r.config.Node, session.Router) {
			continue
		}
		sessions, own := []model.BGPSession{session}, r.addresses.of(link)
		for v := range r.routes() {
			i := slices.IndexFunc(own, func(a netip.Addr) bool { return a.Is4() == v.addr.Is4() })
			if i >= 0 && session.Carries(v.addr) && v.route.withheld == "" && v.routed &&
				len(plan.SessionsOf(v.vip.Spec.BGPPeers, sessions)) > 0 {
				questions = append(questions, question{link, session.Router, own[i], v.addr, session.Since})
			}
		}
	}
	r.acceptance.set(questions)
}

func hasEarlierNode(speakers map[string]election.Info, self string, router netip.Addr) bool {
	asks := func(s model.BGPSession) bool { return s.Router == router && s.Sent > 0 }
	for node, info := range speakers {
		if node < self && slices.ContainsFunc(info.Sessions, asks) {
			return true
		}
	}
	return false
}

func (a *acceptance) set(questions []question) {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := a.answers
	a.answers = make(map[question]*verdict, len(questions))
	for _, q := range questions {
		a.answers[q] = before[q]
		if before[q] == nil {
			a.answers[q] = &verdict{}
		}
	}
}

// unused lists the VIPs for which a router has no route, as many as a heartbeat takes.
func (a *acceptance) unused(router netip.Addr) (vips []netip.Addr) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for q, v := range a.answers {
		if v.lacks && q.router == router {
			vips = append(vips, q.vip)
		}
	}
	slices.SortFunc(vips, netip.Addr.Compare)
	return vips[:min(len(vips), publishedWithheld)]
}

// run asks the routers until the context ends, and calls notify after a new verdict.
func (a *acceptance) run(ctx context.Context, network Network, notify func()) {
	ticker := time.NewTicker(askRoutersEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker.C:
			if a.ask(ctx, network, now) {
				notify()
			}
		}
	}
}

// ask asks the most urgent question, and reports whether its verdict changed. A question that lacks only
// its last answer comes first, and then one that was never asked.
func (a *acceptance) ask(ctx context.Context, network Network, now time.Time) (changed bool) {
	var q question
	var v *verdict
	a.mu.Lock()
	for other, w := range a.answers {
		if !w.due.After(now) && (v == nil || w.due.Before(v.due) || w.due.Equal(v.due) && w.alike > v.alike) {
			q, v = other, w
		}
	}
	a.mu.Unlock()
	if v == nil {
		return false
	}
	lacks, err := network.LacksRoute(q.link, q.router, q.from, q.vip)
	if err != nil {
		klog.FromContext(ctx).V(3).Info("Cannot find out whether a router uses a route", "err", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if lacks != v.last {
		v.last, v.alike = lacks, 0
	}
	v.alike, v.due = v.alike+1, (time.Time{})
	if v.alike < answersAlike {
		return false
	}
	changed, v.lacks, v.due = v.lacks != lacks, lacks, now.Add(askOthersAgain)
	if lacks {
		v.due = now.Add(askLackingAgain)
	}
	return changed
}
