package probe

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/time/rate"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/health"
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

// tries connects to backends at a bounded rate.
type tries struct {
	limit *rate.Limiter
	check func(context.Context, model.Target) error
}

func newTries() *tries {
	return &tries{limit: rate.NewLimiter(backendsPerSecond, backendsPerSecond), check: health.Once}
}

// backends tries the backends of a frontend that get connections, or would without their health check
// and their dead node.
func (t *tries) backends(ctx context.Context, part *plan.Part, key model.Frontend, spec *v1alpha1.HealthCheck) []Backend {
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
	turn, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	var work sync.WaitGroup
	for _, i := range rand.Perm(len(backends)) { // of too many backends, each node tries others
		b := &backends[i]
		check, checked := checks[b.Addr]
		switch {
		case key.Proto != model.TCP && !checked:
			b.Detail = string(key.Proto) + " without a health check"
		case t.limit.Wait(turn) != nil:
			b.Detail = fmt.Sprintf("a node tries %d backends a second", backendsPerSecond)
		default:
			work.Go(func() { b.Outcome, b.Detail = t.try(ctx, key.Proto, b.Addr, part.State.HeaderOf(key), check) })
		}
	}
	work.Wait()
	return backends
}

// deadNodesOf returns the node of each backend of a frontend that is on a dead node.
func deadNodesOf(part *plan.Part, key model.Frontend) map[netip.AddrPort]string {
	nodes := map[netip.AddrPort]string{}
	for _, dead := range part.Dead {
		if dead.Frontend == key {
			nodes[dead.Backend] = dead.Node
		}
	}
	return nodes
}

// checksOf returns the health checks of a frontend's backends. A Part has those of all its frontends.
func checksOf(part *plan.Part, key model.Frontend, spec *v1alpha1.HealthCheck) map[netip.AddrPort]plan.CheckedBackend {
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
func tunnelledOf(part *plan.Part, key model.Frontend) map[netip.AddrPort]bool {
	tunnelled := map[netip.AddrPort]bool{}
	if part.State == nil {
		return tunnelled
	}
	if i := slices.IndexFunc(part.State.Servers, func(s model.Server) bool {
		return s.ByAddress() == key && s.Mark != 0 && !s.Mark.IsUnwrapped()
	}); i >= 0 {
		for _, b := range part.State.Servers[i].Backends {
			tunnelled[b.Addr] = b.Forwarding == model.Tunnel
		}
	}
	return tunnelled
}

// try connects to a TCP backend, and makes the health check of any other. Silence gets a second try, because a
// busy node may miss its deadline. A check that the speaker sees failing is repeated for its reason.
func (t *tries) try(
	ctx context.Context, proto model.Protocol, addr netip.AddrPort, header model.Header, checked plan.CheckedBackend,
) (Outcome, string) {
	target := checked.Target
	if proto == model.TCP {
		target = model.Target{Addr: addr, Check: model.Check{Type: model.CheckTCP, Timeout: connectTimeout, Header: header}}
	}
	outcome, detail := t.once(ctx, target)
	switch {
	case outcome == Unreached:
		outcome, detail = t.once(ctx, target)
	case outcome == Answered && checked.Down && proto == model.TCP:
		if outcome, detail = t.once(ctx, checked.Target); outcome != Answered && outcome != NotTried {
			outcome = Unhealthy
		}
	}
	if outcome == Unreached && proto != model.TCP && !checked.Down && target.Check.Timeout > connectTimeout {
		return NotTried, "its health check takes longer than the test waits"
	}
	return outcome, detail
}

func (t *tries) once(ctx context.Context, target model.Target) (Outcome, string) {
	target.Check.Timeout = min(target.Check.Timeout, connectTimeout)
	err := t.check(ctx, target)
	_, byKernel := errors.AsType[syscall.Errno](err)
	switch {
	case err == nil:
		return Answered, ""
	case ctx.Err() != nil:
		return NotTried, "the node had no time left"
	case errors.Is(err, health.ErrNotMade):
		return NotTried, err.Error()
	case errors.Is(err, syscall.ECONNREFUSED):
		return Refused, err.Error()
	case byKernel || errors.Is(err, health.ErrNoAnswer):
		return Unreached, err.Error()
	}
	return Unhealthy, err.Error()
}
