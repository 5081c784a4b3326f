package connectivity

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// Timeout limits a test.
	Timeout = 8500 * time.Millisecond
	// firstRoundTime is how long the second round waits for the first, whose tries take up to 4.3 s.
	firstRoundTime = 4500 * time.Millisecond
	// callsAtOnce limits the ports that the caller tries at a time.
	callsAtOnce = 200
	// mostSuspects limits the nodes of failed pods that only the second round asks.
	mostSuspects = 8
)

// Replies are the answers of nodes to one question. Err says why none could be asked.
type Replies struct {
	Findings map[string]Findings
	Failures map[string]error
	Err      error
}

// Test is one run of the command.
type Test struct {
	// Facts has what is known without a try.
	Facts
	Question Question
	// Nodes are those to ask, and Ask asks them.
	Nodes []string
	Ask   func(ctx context.Context, nodes []string, q Question) Replies
	// Connect lets this machine connect to the VIPs.
	Connect bool

	tries *tries
}

// round is all that was seen in one round of tries. calls has the Calls of each Way.
type round struct {
	Replies
	calls [][]Call
}

// Run tries all ways. If anything fails, a second round tries again while the kernels trace the packets. It tells
// a fault from a pause of a busy machine, and finds the cause.
func (t *Test) Run(ctx context.Context) Result {
	t.prepare()
	firstDone := make(chan round, 1)
	go func() { firstDone <- t.round(ctx, t.Nodes, t.Question) }()
	again, nodes := t.Question, t.Nodes
	again.Trace = true
	select {
	case first := <-firstDone:
		if result := t.judge(first); !isDoubtful(result) {
			return result
		}
		firstDone <- first
		nodes = slices.Compact(slices.Sorted(slices.Values(slices.Concat(nodes, t.suspects()))))
	case <-time.After(firstRoundTime):
	}
	second := t.round(ctx, nodes, again)
	return t.judge(merge(<-firstDone, second))
}

func (t *Test) prepare() {
	if t.tries == nil {
		t.tries = newTries()
		t.tries.limit = rate.NewLimiter(rate.Inf, 0) // callerCalls is the limit
	}
	q := &t.Question
	q.Thorough, q.Clients = true, map[string]string{}
	q.addSchemes(t.Request, t.Services[q.Service].Object)
	for _, way := range t.Ways {
		if from := t.tries.source(addressOf(way.VIP)); t.Connect && from.IsValid() && !slices.Contains(q.Callers, from) {
			q.Callers = append(q.Callers, from)
		}
		if way.Client != "" {
			q.Clients[way.VIP.Name] = way.Client
		}
	}
	q.Traced = slices.Clone(q.Callers)
	for _, node := range slices.Compact(slices.Sorted(maps.Values(q.Clients))) {
		q.Traced = append(q.Traced, t.Speakers[node].Addresses...)
	}
	q.Traced = q.Traced[:min(len(q.Traced), mostNamed)]
}

func (t *Test) round(ctx context.Context, nodes []string, q Question) (r round) {
	var work sync.WaitGroup
	work.Go(func() { r.Replies = t.Ask(ctx, nodes, q) })
	if t.Connect {
		if q.Trace {
			pause(ctx, traceLead)
		}
		r.calls = t.call(ctx, q)
	}
	work.Wait()
	return r
}

// call connects from this machine to all frontends.
func (t *Test) call(ctx context.Context, q Question) [][]Call {
	ports, calls := 0, make([][]Call, len(t.Ways))
	for _, way := range t.Ways {
		ports += len(way.Frontends)
	}
	var group errgroup.Group
	group.SetLimit(callsAtOnce)
	strangers := make([]bool, len(t.Ways))
	for w, way := range t.Ways {
		if q.Trace && way.Beside.IsValid() {
			group.Go(func() error {
				target := model.Target{Addr: way.Beside, Check: model.Check{Type: model.CheckTCP, Timeout: callTimeout}}
				strangers[w] = t.tries.attempt(ctx, target, 0).outcome == Unreached
				return nil
			})
		}
		calls[w] = make([]Call, len(way.Frontends))
		for i, f := range way.Frontends {
			plan := q.callFor(addressOf(way.VIP), f, callerCalls/ports)
			if t.Request.Path != "" && plan.target.Check.Path != "" {
				plan.target.Check.Path = t.Request.Path
			}
			group.Go(func() error { calls[w][i] = t.tries.call(ctx, plan); return nil })
		}
	}
	_ = group.Wait() // the calls have the errors
	for w := range calls {
		for i := range calls[w] {
			calls[w][i].Stranger = strangers[w]
		}
	}
	return calls
}

func (t *Test) judge(r round) Result {
	t.Findings, t.Failures = r.Findings, r.Failures
	for w, calls := range r.calls {
		t.Ways[w].Calls = calls
	}
	result := Judge(t.Facts)
	if r.Err != nil {
		result.Unread = append(slices.Clone(result.Unread), r.Err.Error())
	}
	if r.Err != nil && !result.Broken {
		result.Healthy, result.Summary = false, "Unknown: the speakers could not be asked."
	}
	return result
}

// isDoubtful reports whether a second round may change the result, or explain it.
func isDoubtful(result Result) bool {
	return slices.ContainsFunc(result.Paths, func(p Path) bool { return p.doubtful })
}

// suspects returns the nodes of pods that have failed.
func (t *Test) suspects() (nodes []string) {
	for _, way := range t.Ways {
		for _, f := range way.Frontends {
			for _, b := range newJudge(&t.Facts, way, f).tried {
				_, lives := t.Speakers[b.node]
				if len(b.fails) > 0 && lives && b.dead.DeadNode == "" && !slices.Contains(nodes, b.node) && len(nodes) < mostSuspects {
					nodes = append(nodes, b.node)
				}
			}
		}
	}
	return nodes
}

// merge returns the second round, completed by the first. Silence counts only if neither round got an answer.
func merge(first, second round) round {
	for w := range second.calls {
		for i, later := range second.calls[w] {
			call := *mergeCalls(&first.calls[w][i], &later)
			call.Stranger = later.Stranger && call.Outcome != Refused && !call.reached()
			second.calls[w][i] = call
		}
	}
	if second.Err != nil {
		second.Replies = first.Replies
		return second
	}
	for node, earlier := range first.Findings {
		later, answered := second.Findings[node]
		if !answered {
			second.Findings[node] = earlier
			delete(second.Failures, node)
		}
		for name, vip := range later.VIPs {
			vip.complete(earlier.VIPs[name])
		}
	}
	return second
}

func (v *VIPFindings) complete(earlier *VIPFindings) {
	if earlier == nil || earlier.Serves != v.Serves {
		return
	}
	if v.MAC == "" {
		v.MAC = earlier.MAC
	}
	for name, port := range v.Ports {
		if was := earlier.Ports[name]; was != nil {
			port.complete(was)
		}
	}
}

func (p *PortFindings) complete(earlier *PortFindings) {
	p.Client, p.Proxy = mergeCalls(earlier.Client, p.Client), mergeCalls(earlier.Proxy, p.Proxy)
	p.RelayResets += earlier.RelayResets
	tries := map[netip.AddrPort]Backend{}
	for _, b := range earlier.Backends {
		tries[b.Addr] = b
	}
	for i := range p.Backends {
		b := &p.Backends[i]
		if was := tries[b.Addr]; was.Outcome != NotTried && (b.Outcome == NotTried || was.Outcome == Answered && isSilence(b.Outcome, b.Symptom)) {
			b.Outcome, b.Detail, b.Symptom = was.Outcome, was.Detail, was.Symptom
		}
	}
}

func isSilence(outcome Outcome, symptom Symptom) bool {
	return outcome == Unreached || symptom == Stalled || symptom == LargeFails
}

// mergeCalls keeps a refusal of the first round, because clients got it, too. Both calls may be nil.
func mergeCalls(first, second *Call) *Call {
	switch {
	case first == nil || second == nil || first.Outcome == NotTried:
		return second
	case second.Outcome == NotTried,
		first.Outcome == Answered && isSilence(second.Outcome, second.Symptom),
		second.Outcome == Answered && first.Outcome != Answered && !isSilence(first.Outcome, first.Symptom):
		return first
	}
	return second
}
