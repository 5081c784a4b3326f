package probe

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/health"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// callTimeout limits the caller's connection. It covers two repetitions of the SYN, and the time until a
	// router gives up ARP.
	callTimeout = 3500 * time.Millisecond
	// callsAtOnce stays below the limit of open files of macOS.
	callsAtOnce = 200
	// refusedOnWindows is WSAECONNREFUSED.
	refusedOnWindows = syscall.Errno(10061)
)

// Call is the try of one frontend from the caller's machine.
type Call struct {
	// From is the machine's address on its route to the VIP. It is invalid without a route.
	From    netip.Addr
	Outcome Outcome
	// Detail says what went wrong, or why the frontend was not tried.
	Detail string
	// Stranger says that the machine reaches neither the VIP nor the node behind it.
	Stranger bool
}

// Source returns the address from which this machine sends to another, or an invalid address. It sends nothing.
func Source(to netip.Addr) netip.Addr {
	const discard = 9 // a port that no rule of Fairlead knows
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, discard)))
	if err != nil {
		return netip.Addr{}
	}
	defer func() { _ = conn.Close() }()
	local, _ := conn.LocalAddr().(*net.UDPAddr)
	return local.AddrPort().Addr().Unmap().WithZone("")
}

// Call tries the frontends of the way from this machine. If the VIP is silent, Call tries whether a port of
// the node behind it answers or refuses. node may be invalid.
func (w *Way) Call(ctx context.Context, node netip.AddrPort) {
	addr := addressOf(w.VIP)
	from, calls := Source(addr), make([]Call, len(w.Frontends))
	isStranger := sync.OnceValue(func() bool {
		check := model.Check{Type: model.CheckTCP, Timeout: connectTimeout}
		return node.IsValid() && call(ctx, model.Target{Addr: node, Check: check}).Outcome == Unreached
	})
	var group errgroup.Group
	group.SetLimit(callsAtOnce)
	for i, f := range w.Frontends {
		group.Go(func() error {
			check, possible := checkFor(f)
			switch {
			case !from.IsValid():
				calls[i].Detail = "it has no route to " + addr.String()
			case !possible:
				calls[i].Detail = string(f.Protocol) + " without a health check that expects a reply"
			default:
				calls[i] = insist(ctx, model.Target{Addr: netip.AddrPortFrom(addr, uint16(f.Port)), Check: check}, isStranger)
			}
			calls[i].From = from
			return nil
		})
	}
	_ = group.Wait() // the calls have the errors
	w.Calls = calls
}

// checkFor returns what proves that a backend has answered through a frontend.
func checkFor(f *v1alpha1.Frontend) (model.Check, bool) {
	if spec := f.HealthCheck; model.Protocol(f.Protocol) == model.UDP && spec != nil &&
		model.CheckType(spec.Type) == model.CheckUDP && spec.Port == 0 && len(spec.ExpectedReply) > 0 {
		return model.Check{
			Type: model.CheckUDP, Payload: string(spec.Payload), Reply: string(spec.ExpectedReply), Timeout: callTimeout,
		}, true
	}
	return model.Check{Type: model.CheckTCP, Timeout: callTimeout}, model.Protocol(f.Protocol) == model.TCP
}

// insist calls a frontend, and once more after silence: a busy node may stand still for seconds.
func insist(ctx context.Context, target model.Target, isStranger func() bool) Call {
	first := call(ctx, target)
	if first.Outcome != Unreached {
		return first
	}
	first.Stranger, target.Check.Timeout = isStranger(), connectTimeout
	if second := call(ctx, target); second.Outcome == Answered || second.Outcome == Refused {
		return second
	}
	return first
}

func call(ctx context.Context, target model.Target) Call {
	err := health.Once(ctx, target)
	switch {
	case err == nil:
		return Call{Outcome: Answered}
	case ctx.Err() != nil:
		return Call{Detail: "no time was left"}
	case errors.Is(err, health.ErrNotMade):
		return Call{Detail: err.Error()}
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, refusedOnWindows):
		return Call{Outcome: Refused, Detail: err.Error()}
	}
	return Call{Outcome: Unreached, Detail: err.Error()}
}
