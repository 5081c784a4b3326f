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

// Relays and speakers communicate over abstract Unix sockets. These belong to the network namespace, so they need no
// volume or port, and no firewall blocks them. Each side checks the other's user ID with SO_PEERCRED. A speaker sends a
// request once a second, and the relay answers with a report. Both messages are JSON. The two programs may be of
// different releases, so only add fields.

// controlSockets describes the control sockets of a node: their names, and the users at both ends.
type controlSockets struct {
	prefix                 string
	relayUser, speakerUser uint32
}

var nodeControlSockets = controlSockets{prefix: "@fairlead-relay/", relayUser: model.RelayUser}

// maxRelays is the number of socket names. A node has several relays while old ones serve their last connections.
const maxRelays = 8

// controlRequest is what a speaker sends to a relay.
type controlRequest struct {
	// Sender names the sending program, to distinguish a speaker from fairlead-lb on the same host.
	Sender string `json:"speaker"`
	// Services maps each frontend to its Service. It is nil if the map has not changed since the last request.
	Services model.RelayServices `json:"services,omitempty"`
	// HasSuccessor is true if another relay on the node is listening and is not shutting down.
	HasSuccessor bool `json:"relieved,omitempty"`
}

// controlReply is the answer of a relay.
type controlReply struct {
	Stopping bool `json:"stopping,omitempty"`
	Closed   bool `json:"closed,omitempty"` // the relay has closed its listening ports
	// Counts has the Services whose counts have changed since the last report.
	Counts map[string]Counts `json:"counts,omitempty"`
}

func (p controlSockets) name(index int) string { return fmt.Sprint(p.prefix, index) }

// listen listens on the first control socket name that no other relay uses.
func (p controlSockets) listen() (listener *net.UnixListener, err error) {
	for index := range maxRelays {
		listener, err = net.ListenUnix("unix", &net.UnixAddr{Name: p.name(index)})
		if err == nil {
			return listener, nil
		}
	}
	return nil, fmt.Errorf("cannot open the control socket for the speaker: %w. Wait until the older relays have exited (ss -lxp | "+
		"grep %s)",
		err, p.prefix)
}

// dial connects to the control socket with the given index. It returns nil if nothing listens there, or if the listener
// does not run as the relay's user.
func (p controlSockets) dial(index int) *net.UnixConn {
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: p.name(index)})
	if err != nil {
		return nil
	}
	if !peerIsUser(conn, p.relayUser) {
		_ = conn.Close()
		return nil
	}
	return conn
}

// peerIsUser reports whether the process at the other end of a Unix socket runs with the given user ID.
func peerIsUser(conn *net.UnixConn, user uint32) (is bool) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
			is = err == nil && peer.Uid == user
		})
	}
	return is
}

// serveSpeakers accepts control connections from speakers and answers their requests, until the context ends.
func (r *Relay) serveSpeakers(ctx context.Context, listener *net.UnixListener) {
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	var work sync.WaitGroup
	defer work.Wait()
	for {
		conn, err := listener.AcceptUnix()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(acceptPause)
		case peerIsUser(conn, r.control.speakerUser):
			work.Go(func() { r.serveSpeaker(ctx, conn) })
		default:
			_ = conn.Close()
		}
	}
}

func (r *Relay) serveSpeaker(ctx context.Context, conn net.Conn) {
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer func() { _ = conn.Close() }()
	r.connectedSpeakers.Add(1)
	defer r.connectedSpeakers.Add(-1)

	requests := json.NewDecoder(conn)
	reports := json.NewEncoder(conn)
	last := map[string]Counts{}
	for {
		var req controlRequest
		if requests.Decode(&req) != nil {
			return
		}

		r.hasSuccessor.Store(req.HasSuccessor)
		if req.Services != nil {
			r.limiter.setServices(req.Sender, req.Services)
		}
		if reports.Encode(controlReply{Stopping: r.stopping.Load(), Closed: !r.isListening(), Counts: r.limiter.changedCounts(last)}) != nil {
			return
		}
	}
}
