package connectivity

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/healthcheck"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

const (
	// backendsPerSecond is how many backends a node tries, for all questions together, also in a burst. Each
	// gets two connections at most.
	backendsPerSecond = 200
	// startWithin is how long a backend waits for its turn. Later ones stay untried.
	startWithin = 1500 * time.Millisecond
	// connectTimeout limits a connection. It covers one repetition of the SYN (RFC 6298, section 2.1).
	connectTimeout = 1400 * time.Millisecond
)

// tries connects to backends and frontends at a bounded rate.
type tries struct {
	limit   *rate.Limiter
	check   func(context.Context, model.Target) error
	request func(ctx context.Context, target model.Target, padding int) (healthcheck.Reply, error)
	source  func(to netip.Addr) netip.Addr
}

func newTries() *tries {
	return &tries{limit: rate.NewLimiter(backendsPerSecond, backendsPerSecond), check: healthcheck.Once, request: healthcheck.Request, source: Source}
}

// backendsOf returns the backends of a frontend that get connections, or would without their health check
// and their dead node.
func backendsOf(part *plan.VIPPlan, key model.Frontend, spec *v1alpha1.HealthCheck) []Backend {
	server := serverOf(part, key)
	checks, tunnelled := checksOf(part, key, spec), tunnelledOf(part, key)
	dead := deadNodesOf(part, key)
	var backends []Backend
	for _, b := range server.Backends {
		if b.Weight > 0 || checks[b.Addr].Down || dead[b.Addr] != "" {
			backends = append(backends, Backend{
				Addr: b.Addr, Out: b.Weight == 0, HasVIP: b.Forwarding != model.Masquerade,
				Tunnel: b.Forwarding == model.Tunnel || tunnelled[b.Addr], DeadNode: dead[b.Addr],
			})
			delete(dead, b.Addr)
		}
	}
	for _, addr := range slices.SortedFunc(maps.Keys(dead), netip.AddrPort.Compare) { // IPVS lacks them
		backends = append(backends, Backend{Addr: addr, Out: true, DeadNode: dead[addr]})
	}
	return backends
}

// method says how to try the backends of a frontend.
type method struct {
	proto  model.Protocol
	check  model.Check // see Question.requestFor
	checks map[netip.AddrPort]plan.CheckedBackend
	// once leaves out the second try after silence.
	once bool
}

// backends tries backends, and writes the outcomes into them.
func (t *tries) backends(ctx context.Context, backends []Backend, m method) {
	turn, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	var work sync.WaitGroup
	for _, i := range rand.Perm(len(backends)) { // of too many backends, each node tries others
		b := &backends[i]
		_, checked := m.checks[b.Addr]
		switch {
		case m.proto == model.SCTP && !checked:
			b.Detail = string(m.proto) + " without a health check"
		case t.limit.Wait(turn) != nil:
			b.Detail = fmt.Sprintf("a node tries %d backends a second", backendsPerSecond)
		default:
			work.Go(func() {
				found := t.try(ctx, b.Addr, m)
				b.Outcome, b.Detail, b.Symptom = found.outcome, found.detail, found.symptom
			})
		}
	}
	work.Wait()
}

// deadNodesOf returns the node of each backend of a frontend that is on a dead node.
func deadNodesOf(part *plan.VIPPlan, key model.Frontend) map[netip.AddrPort]string {
	nodes := map[netip.AddrPort]string{}
	for _, dead := range part.Dead {
		if dead.Frontend == key {
			nodes[dead.Backend] = dead.Node
		}
	}
	return nodes
}

// checksOf returns the health checks of a frontend's backends. A Part has those of all its frontends.
func checksOf(part *plan.VIPPlan, key model.Frontend, spec *v1alpha1.HealthCheck) map[netip.AddrPort]plan.CheckedBackend {
	checks := map[netip.AddrPort]plan.CheckedBackend{}
	for _, c := range part.Checked {
		if spec != nil && (c.Target.Check.Type == model.CheckType(spec.Type) || spec.Type == "") &&
			(spec.Port == 0 && c.Target.Addr == c.Backend && c.Target.Check.Type.Transport() == key.Proto ||
				spec.Port != 0 && c.Target.Addr.Port() == uint16(spec.Port)) {
			checks[c.Backend] = c
		}
	}
	return checks
}

// tunnelledOf returns the pods that get packets of clients outside the cluster through a tunnel.
func tunnelledOf(part *plan.VIPPlan, key model.Frontend) map[netip.AddrPort]bool {
	tunnelled := map[netip.AddrPort]bool{}
	if part.State == nil {
		return tunnelled
	}
	if i := slices.IndexFunc(part.State.VirtualServices, func(s model.VirtualService) bool {
		return s.ByAddress() == key && s.Mark != 0 && !s.Mark.IsDecap()
	}); i >= 0 {
		for _, b := range part.State.VirtualServices[i].Backends {
			tunnelled[b.Addr] = b.Forwarding == model.Tunnel
		}
	}
	return tunnelled
}

// try makes one connection to a backend, and a second if that tells more. Silence gets a second try, because a
// busy node may miss its deadline. A check that the speaker sees failing is repeated for its reason.
func (t *tries) try(ctx context.Context, addr netip.AddrPort, m method) result {
	checked, hasCheck := m.checks[addr]
	target := model.Target{Addr: addr, Check: m.check}
	target.Check.Timeout = connectTimeout
	attempt := func() result { return t.attempt(ctx, target, largePadding) }
	if m.proto != model.TCP && hasCheck {
		attempt = func() result { return t.once(ctx, checked.Target) }
	}
	found := attempt()
	switch {
	case found.outcome == Unreached && !m.once:
		found = attempt()
	case found.symptom == Stalled:
		if t.attempt(ctx, target, 0).outcome == Answered {
			found = largeFails
		}
	case found.symptom == Closed || found.status == http.StatusBadRequest:
		found = t.withOtherHeader(ctx, target, found)
	case checked.Down && m.proto == model.TCP && (found.outcome == Answered || found.symptom != ""):
		found = t.once(ctx, checked.Target)
		if found.outcome != Answered && found.outcome != NotTried {
			found.outcome = Unhealthy
		}
	}
	if found.outcome == Unreached && m.proto != model.TCP && !checked.Down && checked.Target.Check.Timeout > connectTimeout {
		return result{detail: "its health check takes longer than the test waits"}
	}
	return found.excusing(target.Check)
}

// withOtherHeader repeats a failed request with a header of the PROXY protocol, or without it.
func (t *tries) withOtherHeader(ctx context.Context, target model.Target, first result) result {
	found := result{outcome: Unhealthy, symptom: RefusesHeader, detail: "answers only without a header of the PROXY protocol"}
	if target.Check.ProxyProtocol == 0 {
		found.symptom, found.detail = NeedsHeader, "answers only after a header of the PROXY protocol"
		target.Check.ProxyProtocol = 1
	} else {
		target.Check.ProxyProtocol = 0
	}
	if second := t.attempt(ctx, target, largePadding); second.status == 0 || second.status == http.StatusBadRequest {
		return first
	}
	return found
}

// once makes a health check.
func (t *tries) once(ctx context.Context, target model.Target) result {
	target.Check.Timeout = min(target.Check.Timeout, connectTimeout)
	found := resultOf(ctx, t.check(ctx, target))
	if found.outcome == Answered {
		found.detail = "passes its health check"
	}
	return found
}
