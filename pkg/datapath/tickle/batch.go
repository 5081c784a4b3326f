package tickle

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// rounds is the most tickles for one connection. Linux answers once in 500 ms (net.ipv4.tcp_invalid_ratelimit).
	rounds     = 3
	roundEvery = 550 * time.Millisecond
	// packetsPerSecond lets 20,000 connections be told in the two seconds of a handover.
	packetsPerSecond = 20_000
	packetsAtOnce    = 100
	// maxRemembered limits the memory for clients to some 10 MB.
	maxRemembered = 100_000
	// trackedWithin limits a reading of conntrack, which may have millions of entries.
	trackedWithin = time.Second
	// A batch waits up to patience for a node or a backend that can answer. Kubernetes replaces the pods of a dead node
	// after five minutes.
	patience  = 10 * time.Minute
	lookEvery = time.Second
)

// client is the end of a connection that gets the tickles.
type client struct {
	addr, frontend netip.AddrPort
}

// isFromVIP reports whether the client is a program of the holder. Linux gives it the VIP as source IP.
func (c client) isFromVIP() bool { return c.addr.Addr() == c.frontend.Addr() }

// batch is the clients that are tickled together, and get one line in the log.
type batch struct {
	*Tickler
	cause   string
	clients []client

	reserved    int // of Tickler.remembered
	found, told int
	err         error // the first one
}

func (b *batch) add(c model.Connection) {
	b.found++
	if b.remembered.Load() < maxRemembered {
		b.remembered.Add(1)
		b.reserved++
		b.clients = append(b.clients, client{c.Client, c.To})
	}
}

// drop removes the clients that need no tickle.
func (b *batch) drop(needless func(client) bool) {
	before := len(b.clients)
	b.clients = slices.DeleteFunc(b.clients, needless)
	b.found -= before - len(b.clients)
}

// start lets a function tell the clients in the background, and logs the outcome.
func (b *batch) start(ctx context.Context, tell func()) {
	b.work.Go(func() {
		if len(b.clients) > 0 {
			tell()
		}
		b.remembered.Add(-int64(b.reserved))
		outcome := []any{"cause", b.cause, "connections", b.told, "leftOut", b.found - b.told}
		if b.err != nil {
			klog.FromContext(ctx).Error(b.err, "Cannot prompt all idle TCP clients to reconnect (with a tickle ACK), "+
				"so some of their connections may hang", outcome...)
		} else if b.found > 0 {
			klog.FromContext(ctx).Info("Sent tickle ACKs to idle TCP clients", outcome...)
		}
	})
}

// send tickles the clients of the VIPs that are allowed at that moment.
func (b *batch) send(ctx context.Context, allowed func(vip netip.Addr) bool) {
	reached := make([]bool, len(b.clients))
	next := time.Now()
	for round := range rounds {
		sleep(ctx, time.Until(next))
		if round > 0 && ctx.Err() != nil {
			return
		}
		next = time.Now().Add(roundEvery)
		for from := 0; from < len(b.clients); from += packetsAtOnce {
			to := min(from+packetsAtOnce, len(b.clients))
			sent := b.sendOnce(b.clients[from:to], reached[from:to], cached(allowed))
			sleep(ctx, b.pace.ReserveN(time.Now(), sent).Delay())
		}
	}
}

func (b *batch) sendOnce(clients []client, reached []bool, allowed func(netip.Addr) bool) (sent int) {
	for i, c := range clients {
		if !allowed(c.frontend.Addr()) {
			continue
		}
		sent++
		if err := b.Kernel.Send(c.frontend, c.addr); err != nil {
			b.err = cmp.Or(b.err, err)
		} else if !reached[i] {
			reached[i] = true
			b.count(1)
		}
	}
	return sent
}

func (b *batch) count(told int) {
	b.told += told
	b.Count(told)
}

// destroySockets ends the connections from the VIP itself, and takes them out of the batch. No tickle could reach them,
// because their port is closed or their address is gone.
func (b *batch) destroySockets(ctx context.Context, spared func(model.Socket) bool) {
	own := map[client]bool{}
	for _, c := range b.clients {
		if c.isFromVIP() {
			own[c] = true
		}
	}
	if len(own) == 0 {
		return
	}
	b.clients = slices.DeleteFunc(b.clients, client.isFromVIP)
	destroyed, err := b.Kernel.DestroySockets(func(s model.Socket) bool { return own[client{s.Local, s.Remote}] && !spared(s) })
	b.count(destroyed)
	switch {
	case err == nil:
		b.found -= len(own) - destroyed
	case errors.Is(err, errors.ErrUnsupported):
		klog.FromContext(ctx).Info("The kernel does not have CONFIG_INET_DIAG_DESTROY, so this host's own connections to the VIP may " +
			"hang")
	default:
		b.err = cmp.Or(b.err, err)
	}
}

// cached asks a question once for each address.
func cached(ask func(netip.Addr) bool) func(netip.Addr) bool {
	answers := map[netip.Addr]bool{}
	return func(vip netip.Addr) bool {
		if _, known := answers[vip]; !known {
			answers[vip] = ask(vip)
		}
		return answers[vip]
	}
}

// await waits for a condition, as long as the patience and the context last.
func await(ctx context.Context, condition func() bool) {
	end := time.Now().Add(patience)
	for !condition() && ctx.Err() == nil && time.Now().Before(end) {
		sleep(ctx, lookEvery)
	}
}
