package tickle

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// rounds is how many tickles a client gets, and roundEvery is the interval between them. Linux answers an invalid
	// packet only once in 500 ms (net.ipv4.tcp_invalid_ratelimit). With a longer interval, fewer would fit into a transfer.
	rounds     = 3
	roundEvery = 550 * time.Millisecond
	// packetsPerSecond is enough for 20,000 connections in the two seconds of a transfer.
	packetsPerSecond = 20_000
	packetsAtOnce    = 100
	// maxStoredClients limits the clients of all notices together, and so their memory to about 10 MB.
	maxStoredClients = 100_000
	// bindWithin is how long a node that has just become the holder may need to check the address for conflicts and bind it.
	bindWithin = 500 * time.Millisecond
)

// client identifies a TCP connection by the client's address, and the VIP and port that it is connected to.
type client struct {
	addr, frontend netip.AddrPort
}

// recipient is a client in a notice.
type recipient struct {
	client
	// isCounted is set by the first tickle, so that repeated ones do not count again.
	isCounted bool
}

func (r recipient) vip() netip.Addr { return r.frontend.Addr() }

// hasVIPAsSource reports whether the client is a process on the node that has the VIP. Linux gives such a connection the
// VIP as source IP.
func (r recipient) hasVIPAsSource() bool { return r.addr.Addr() == r.vip() }

// byVIP applies a condition to the VIP of each recipient. It evaluates the condition once for each VIP.
func byVIP(condition func(vip netip.Addr) bool) func(recipient) bool {
	condition = model.Memoize(condition)
	return func(r recipient) bool { return condition(r.vip()) }
}

// schedule says when the clients of a notice are tickled. Its fields apply in this order. Only allowed is required.
type schedule struct {
	notBefore time.Time
	// waitFor delays the whole notice until it is true for one of the VIPs, or for maxHoldBack.
	waitFor func(vip netip.Addr) bool
	// needless selects the VIPs whose clients no longer need a tickle. The log does not count them as left out.
	needless func(vip netip.Addr) bool
	prepare  func()
	// sendsAtOnce lets the first tickles leave while ready is still being evaluated. It requires ready.
	sendsAtOnce bool
	// ready reports whether a node would answer. The clients of each VIP wait for that, up to maxHoldBack. They wait again
	// if it is false after their tickles.
	ready func(vip netip.Addr) bool
	// allowed reports whether this node may send from a VIP now. A tickle that is not allowed is skipped.
	allowed func(vip netip.Addr) bool
}

// notice is a group of clients that are tickled for one cause. Its outcome is logged in one line.
type notice struct {
	*Tickler
	cause   string
	clients []recipient

	storedCount               int // how much this notice has added to Tickler.storedClients
	foundCount, notifiedCount int
	err                       error // the first error
}

func (t *Tickler) newNotice(cause string) *notice { return &notice{Tickler: t, cause: cause} }

func (n *notice) add(c model.Connection) {
	n.foundCount++
	if n.storedClients.Load() < maxStoredClients {
		n.storedClients.Add(1)
		n.storedCount++
		n.clients = append(n.clients, recipient{client: client{c.Client, c.To}})
	}
}

// drop removes clients that need no tickle, so that they do not count as left out.
func (n *notice) drop(needless func(recipient) bool) {
	before := len(n.clients)
	n.clients = slices.DeleteFunc(n.clients, needless)
	n.foundCount -= before - len(n.clients)
}

// start sends the notice in a goroutine of its own, so that its waits delay no other notice.
func (n *notice) start(ctx context.Context, s schedule) {
	n.wg.Go(func() {
		if len(n.clients) > 0 {
			n.send(ctx, s)
		}
		n.finish(ctx)
	})
}

// send tickles the clients as the schedule says. Once the context has ended, it skips all waits and sends one round.
func (n *notice) send(ctx context.Context, s schedule) {
	model.Sleep(ctx, time.Until(s.notBefore))
	if s.waitFor != nil {
		pollUntil(ctx, func() bool { return slices.ContainsFunc(n.clients, byVIP(s.waitFor)) })
	}

	if s.needless != nil {
		n.drop(byVIP(s.needless))
	}
	if s.prepare != nil {
		s.prepare()
	}

	switch {
	case s.ready == nil:
		n.sendRounds(ctx, n.clients, s.allowed)
	case s.sendsAtOnce:
		n.sendWhenReady(ctx, n.sendUnchecked(ctx, s), s)
	default:
		n.sendWhenReady(ctx, n.clients, s)
	}
}

// sendUnchecked tickles all clients while it evaluates ready, and returns those for which that was false.
func (n *notice) sendUnchecked(ctx context.Context, s schedule) []recipient {
	vips, wasReady := model.Map(n.clients, recipient.vip), model.Memoize(s.ready)
	var check sync.WaitGroup
	check.Go(func() {
		for _, vip := range vips {
			wasReady(vip)
		}
	})

	n.sendRounds(ctx, n.clients, s.allowed)
	check.Wait()
	return slices.DeleteFunc(n.clients, byVIP(wasReady))
}

func (n *notice) sendWhenReady(ctx context.Context, waiting []recipient, s schedule) {
	// A node that is ready at the first poll has had time to bind the VIP.
	var bindWait time.Duration
	pollUntil(ctx, func() bool {
		isReady := byVIP(s.ready)
		due := selectClients(waiting, isReady)
		waiting = slices.DeleteFunc(waiting, isReady)
		if len(due) > 0 {
			model.Sleep(ctx, bindWait)
			n.sendRounds(ctx, due, s.allowed)
			waiting = append(waiting, slices.DeleteFunc(due, byVIP(s.ready))...)
		}
		bindWait = bindWithin
		return len(waiting) == 0
	})
}

func (n *notice) sendRounds(ctx context.Context, clients []recipient, allowed func(vip netip.Addr) bool) {
	next := time.Now()
	for round := range rounds {
		model.Sleep(ctx, time.Until(next))
		if round > 0 && ctx.Err() != nil {
			return
		}

		next = time.Now().Add(roundEvery)
		for burst := range slices.Chunk(clients, packetsAtOnce) {
			sent := n.sendBurst(burst, byVIP(allowed))
			model.Sleep(ctx, n.rateLimiter.ReserveN(time.Now(), sent).Delay())
		}
	}
}

func (n *notice) sendBurst(clients []recipient, allowed func(recipient) bool) (sent int) {
	for i, c := range clients {
		if !allowed(c) {
			continue
		}

		sent++
		if err := n.Kernel.Send(c.frontend, c.addr); err != nil {
			n.err = cmp.Or(n.err, err)
		} else if !c.isCounted {
			clients[i].isCounted = true
			n.countNotified(1)
		}
	}
	return sent
}

func (n *notice) countNotified(connections int) {
	n.notifiedCount += connections
	n.Count(connections)
}

// finish returns the notice's share of maxStoredClients, and logs the outcome.
func (n *notice) finish(ctx context.Context) {
	n.storedClients.Add(-int64(n.storedCount))

	outcome := []any{"cause", n.cause, "connections", n.notifiedCount, "leftOut", n.foundCount - n.notifiedCount}
	if n.err != nil {
		klog.FromContext(ctx).Error(n.err, "Cannot prompt all idle TCP clients to reconnect (with a tickle ACK), "+
			"so some of their connections may hang", outcome...)
	} else if n.foundCount > 0 {
		klog.FromContext(ctx).Info("Sent tickle ACKs to idle TCP clients", outcome...)
	}
}

// destroySockets removes the clients that have the VIP as source IP from the notice, and aborts their sockets unless they
// are spared. A tickle could not reach them, because nftables blocks their port on the VIP, or the VIP has left.
func (n *notice) destroySockets(ctx context.Context, spared func(model.Socket) bool) {
	own := model.SetOf(clientsOf(selectClients(n.clients, recipient.hasVIPAsSource)))
	if len(own) == 0 {
		return
	}

	n.clients = slices.DeleteFunc(n.clients, recipient.hasVIPAsSource)
	destroyed, err := n.Kernel.DestroySockets(func(s model.Socket) bool { return own[client{s.Local, s.Remote}] && !spared(s) })
	n.countNotified(destroyed)

	switch {
	case err == nil:
		n.foundCount -= len(own) - destroyed
	case errors.Is(err, errors.ErrUnsupported):
		klog.FromContext(ctx).Info("The kernel does not have CONFIG_INET_DIAG_DESTROY, so this host's own connections to the VIP may hang")
	default:
		n.err = cmp.Or(n.err, err)
	}
}

// deleteConntrackEntries deletes the clients' entries that expect replies from the backend's address, and so would not
// match a tickle from the VIP.
func (n *notice) deleteConntrackEntries() {
	if len(n.clients) == 0 {
		return
	}

	listed := model.SetOf(clientsOf(n.clients))
	err := n.Kernel.Forget(func(c model.Connection) bool { return c.Backend != c.To && listed[client{c.Client, c.To}] })
	n.err = cmp.Or(n.err, err)
}

// refreshIPv6Routes makes this node's IPv6 sockets look up their route to the VIP again. With their cached route, they
// would respond to the node that had the VIP before.
func (n *notice) refreshIPv6Routes() {
	isProgram, reroute := model.Memoize(n.Kernel.IsLocal), model.Memoize(n.Kernel.Reroute)
	for _, c := range n.clients {
		if c.vip().Is6() && isProgram(c.addr.Addr()) {
			n.err = cmp.Or(n.err, reroute(c.vip()))
		}
	}
}

func selectClients(recipients []recipient, match func(recipient) bool) (selected []recipient) {
	for _, r := range recipients {
		if match(r) {
			selected = append(selected, r)
		}
	}
	return selected
}

func clientsOf(recipients []recipient) []client {
	return model.Map(recipients, func(r recipient) client { return r.client })
}
