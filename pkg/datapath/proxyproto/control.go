package proxyproto

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Relays and speakers meet at abstract Unix sockets. These belong to the network namespace, so they need no
// volume and no port, and no firewall drops them. Each side asks the kernel for the user of the other. A speaker
// sends an order once a second, and the relay answers with a report. Both are JSON, and may be of different
// releases: only add fields.

// place is where the relays of a node are.
type place struct {
	prefix                 string
	relayUser, speakerUser uint32
}

var nodePlace = place{prefix: "@fairlead-relay/", relayUser: model.RelayUser}

// seats is the number of names. A node has several relays while old ones serve their last connections.
const seats = 8

type order struct {
	// Speaker tells a speaker from fairlead-lb.
	Speaker string `json:"speaker"`
	// Services is nil if they have not changed.
	Services model.RelayServices `json:"services,omitempty"`
	// Relieved says that another relay listens, and does not stop.
	Relieved bool `json:"relieved,omitempty"`
}

type report struct {
	Stopping bool `json:"stopping,omitempty"`
	Closed   bool `json:"closed,omitempty"` // the ports
	// Counts has the Services whose counts have changed since the last report.
	Counts map[string]Counts `json:"counts,omitempty"`
}

func (p place) name(seat int) string { return fmt.Sprint(p.prefix, seat) }

// listen takes the first free seat.
func (p place) listen() (listener *net.UnixListener, err error) {
	for seat := range seats {
		listener, err = net.ListenUnix("unix", &net.UnixAddr{Name: p.name(seat)})
		if err == nil {
			return listener, nil
		}
	}
	return nil, fmt.Errorf("listen for the speaker: %w: wait until older relays have ended (ss -lxp | grep %s)",
		err, p.prefix)
}

// dial returns a connection to the relay at a seat, or nil.
func (p place) dial(seat int) *net.UnixConn {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: p.name(seat)})
	if err != nil {
		return nil
	}
	if !isOf(conn, p.relayUser) {
		_ = conn.Close()
		return nil
	}
	return conn
}

// isOf reports whether the peer of a connection is a process of a user.
func isOf(conn *net.UnixConn, user uint32) (is bool) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
			is = err == nil && peer.Uid == user
		})
	}
	return is
}

// answerSpeakers works until the context ends.
func (r *Relay) answerSpeakers(ctx context.Context, listener *net.UnixListener) {
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	var work sync.WaitGroup
	defer work.Wait()
	for {
		switch conn, err := listener.AcceptUnix(); {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(acceptPause)
		case isOf(conn, r.place.speakerUser):
			work.Go(func() { r.answer(ctx, conn) })
		default:
			_ = conn.Close()
		}
	}
}

func (r *Relay) answer(ctx context.Context, conn net.Conn) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer func() { _ = conn.Close() }()
	r.speakers.Add(1)
	defer r.speakers.Add(-1)
	orders, reports, last := json.NewDecoder(conn), json.NewEncoder(conn), map[string]Counts{}
	for {
		var o order
		if orders.Decode(&o) != nil {
			return
		}
		r.relieved.Store(o.Relieved)
		if o.Services != nil {
			r.shares.setServices(o.Speaker, o.Services)
		}
		if reports.Encode(report{Stopping: r.stopping.Load(), Closed: !r.listens(), Counts: r.shares.since(last)}) != nil {
			return
		}
	}
}
