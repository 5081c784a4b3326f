package connectivity

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// callsPerPort connections miss a fault that hits a third of them once in 3,000 tests.
	callsPerPort = 20
	// callerCalls and nodeCalls are shared by the ports of a test, and of a VIP. Each port gets one at least.
	callerCalls = 200
	nodeCalls   = 60
	// callTimeout leaves a busy server a second after one repetition of the SYN.
	callTimeout = 2200 * time.Millisecond
	// The connections of a call begin within callSpan, so that few are open at once. In a trace they take
	// tracedSpan, because the nodes begin theirs at different times.
	callSpan   = 400 * time.Millisecond
	tracedSpan = 900 * time.Millisecond
)

// Call is the result of a client's connections to one frontend.
type Call struct {
	// From is the client's address on its route to the VIP. It is invalid without a route.
	From netip.Addr `json:"from,omitzero"`
	// Outcome is Answered if all connections were. Otherwise it belongs to those that failed, like the Symptom.
	Outcome Outcome `json:"outcome,omitempty"`
	Symptom Symptom `json:"symptom,omitempty"`
	Reply   Reply   `json:"reply,omitempty"`
	// Detail says what went wrong, why the frontend was not tried, or what it did beyond accepting connections.
	Detail string `json:"detail,omitempty"`
	// Passed counts the connections of Tried that got an answer. An older speaker counts nothing.
	Tried  int `json:"tried,omitempty"`
	Passed int `json:"passed,omitempty"`
	// NoPathToNodes says that the machine reaches neither the VIP nor the node behind it, like a laptop outside the
	// network.
	NoPathToNodes bool `json:"-"`

	check model.Check // of the caller
}

// reached reports whether anything has accepted a connection.
func (c Call) reached() bool { return c.Outcome == Answered || c.Passed > 0 || c.Symptom != "" }

func (c Call) String() string {
	switch {
	case c.Outcome == NotTried || c.Tried == 0:
		return cmp.Or(c.Detail, acceptsConnections)
	case c.Outcome == Answered:
		return fmt.Sprintf("%d of %d succeeded: %s", c.Passed, c.Tried, cmp.Or(c.Detail, acceptsConnections))
	case c.Passed > 0:
		return fmt.Sprintf("only %d of %d succeeded; the rest failed: %s", c.Passed, c.Tried, c.Detail)
	}
	return fmt.Sprintf("0 of %d succeeded: %s", c.Tried, c.Detail)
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

// callPlan says how to connect to a frontend.
type callPlan struct {
	target  model.Target
	count   int
	span    time.Duration
	relayed bool
	isRange bool
}

// planCall plans up to limit connections. They stay far below the backends' maxConnections.
func (q Question) planCall(vip netip.Addr, f *v1alpha1.Frontend, limit int) callPlan {
	if f.Backends != nil && f.Backends.MaxConnections > 0 {
		limit = min(limit, int(f.Backends.MaxConnections)/10)
	}
	p := callPlan{
		target: model.Target{Addr: netip.AddrPortFrom(vip, uint16(f.Port)), Check: q.requestFor(f)},
		count:  max(1, min(limit, callsPerPort)), span: callSpan, relayed: f.ProxyProtocol != "", isRange: f.IsRange(),
	}
	p.target.Check.Timeout = callTimeout
	if q.Trace {
		p.span = tracedSpan
	}
	if q.Trace || p.target.Check.Type == model.CheckUDP {
		p.target.Check.Timeout = connectTimeout
	}
	return p
}

// callFrontend connects to a frontend from different ports. Every second request is large.
func (c *connector) callFrontend(ctx context.Context, p callPlan) Call {
	from := c.source(p.target.Addr.Addr())
	switch {
	case !from.IsValid():
		return Call{Detail: "there is no route to " + p.target.Addr.Addr().String()}
	case p.target.Check.Type == "":
		return Call{From: from, Detail: "SCTP cannot be tested"}
	}
	startCtx, cancel := context.WithTimeout(ctx, startWithin)
	defer cancel()
	results := make([]attemptResult, p.count)
	started := time.Now()
	var work sync.WaitGroup
	for i := range results {
		results[i].detail = "skipped, because there are too many ports to test"
		pause(startCtx, p.span*time.Duration(i+1)/time.Duration(p.count)-time.Since(started))
		if c.limit.Wait(startCtx) != nil {
			break
		}
		work.Go(func() {
			if p.relayed { // the relay accepts every connection
				results[i] = c.exchange(ctx, p.target, paddingOf(i)).excuseMissingSNI(p.target.Check)
			} else {
				results[i] = c.attempt(ctx, p.target, paddingOf(i)).excuseMissingSNI(p.target.Check).excuseRefusal(p.isRange)
			}
		})
	}
	work.Wait()
	call := summarizeAttempts(results)
	call.From = from
	call.check = p.target.Check
	return call
}

// paddingOf makes every second request large.
func paddingOf(connection int) int { return largePadding * (1 - connection%2) }

func pause(ctx context.Context, length time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(length):
	}
}

// summarizeAttempts makes one Call of the results of its connections. Silence after a datagram is a failure only if
// other datagrams get a reply.
func summarizeAttempts(results []attemptResult) Call {
	replies := slices.ContainsFunc(results, func(r attemptResult) bool { return r.outcome == Answered })
	var call Call
	var passed, failed attemptResult
	onlyLargeStall := true
	stalls := 0
	for i, r := range results {
		if r.quiet && replies {
			r = attemptResult{outcome: Unreached, detail: "UDP: no reply"}
		}
		switch {
		case r.outcome == NotTried && !r.quiet:
			continue
		case r.outcome == Answered:
			call.Passed++
			passed = r
		case !r.quiet:
			onlyLargeStall = onlyLargeStall && r.symptom == Stalled && paddingOf(i) > 0
			stalls++
			if failed.outcome == NotTried || failed.symptom == ServerError {
				failed = r
			}
		}
		call.Tried++
	}
	const byChance = 3 // so many failed requests may all be large by chance
	if onlyLargeStall && stalls > byChance && call.Passed > 0 {
		failed = largeFails
	}
	shown := cmp.Or(failed, passed, results[0])
	call.Outcome = shown.outcome
	call.Symptom = shown.symptom
	call.Reply = shown.reply
	call.Detail = shown.detail
	return call
}
