// Package dsrprobe checks whether real servers accept connections to a VIP, for the connectivity test. It sends each
// server a SYN the way IPVS would, with the node's own address as the client.
//
// An ordinary socket cannot do that: it cannot choose the server, and the kernel drops a reply whose source address is
// the node's own VIP. The package changes no kernel state, and does not test the servers' routes to real clients.
package dsrprobe

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/ippacket"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// attempts is the most SYNs that are sent to a server that does not reply, and interval is the time between them.
	// Their product must stay below two seconds, within which Probe promises to return.
	attempts = 4
	interval = 400 * time.Millisecond
	window   = 64240 // as in a SYN of Linux
)

// Routes looks up the route to a server. netif.Kernel implements it.
type Routes interface {
	SourceTo(netip.Addr) netip.Addr
	GatewayTo(netip.Addr) netip.Addr
	// LinkLayerAddress fails until the kernel has resolved the address.
	LinkLayerAddress(netip.Addr) (*unix.SockaddrLinklayer, error)
}

// serverProbe is the probe of one server.
type serverProbe struct {
	model.RealServer
	result *model.RealServerProbe
	syn    ippacket.Segment
	// serverMAC is the server's MAC address, once the kernel has resolved it. It is not used for a server behind a
	// tunnel.
	serverMAC *unix.SockaddrLinklayer
}

func (t *serverProbe) hasReplied() bool {
	return t.result.Reply == model.SYNAccepted || t.result.Reply == model.SYNRefused
}

// Probe returns one result for each server, within two seconds. The caller must also connect to the servers' own
// addresses, so that the kernel resolves their MAC addresses. It supports up to 65,535 servers.
func Probe(ctx context.Context, routes Routes, frontend netip.AddrPort, servers []model.RealServer) []model.RealServerProbe {
	results := make([]model.RealServerProbe, len(servers))
	token := uint16(rand.Uint32())
	sockets, err := openSockets(frontend.Addr().Is4(), token)
	if err != nil {
		return slices.Repeat([]model.RealServerProbe{{Skipped: err.Error()}}, len(servers))
	}
	defer sockets.close()

	var targets []*serverProbe
	for i, server := range servers {
		t := &serverProbe{RealServer: server, result: &results[i]}
		t.syn = ippacket.Segment{To: frontend, Seq: uint32(token)<<16 | uint32(i), Flags: ippacket.SYN, Window: window}
		if err := t.chooseSource(routes, sockets); err != nil {
			t.result.Skipped = err.Error()
			continue
		}
		targets = append(targets, t)
	}

	for attempt := 0; attempt < attempts && len(targets) > 0; attempt++ {
		for _, t := range targets {
			t.sendSYN(routes, sockets)
		}
		targets, err = awaitReplies(sockets, targets)
		err = errors.Join(err, ctx.Err())
		if err != nil {
			// The probe was cut short, so report the remaining servers as skipped instead of unresponsive.
			for _, t := range targets {
				*t.result = model.RealServerProbe{Gateway: t.result.Gateway, Skipped: err.Error()}
			}
			break
		}
	}
	return results
}

// chooseSource chooses the source address and port of the SYN.
func (t *serverProbe) chooseSource(routes Routes, sockets *probeSockets) error {
	vip := t.syn.To.Addr()
	source := routes.SourceTo(t.Addr)
	t.result.Gateway = routes.GatewayTo(t.Addr)
	switch {
	case t.Addr.Is4() != vip.Is4():
		return errors.New("the server and the VIP have different IP families")
	case !source.IsValid() || source == vip:
		return errors.New("there is no source address other than the VIP for the route to the server")
	case t.result.Gateway.IsValid() && !t.Tunnel:
		return errors.New("the server is behind a router")
	}
	port, err := sockets.reservePort()
	t.syn.From = netip.AddrPortFrom(source, port)
	return err
}

// sendSYN sends one SYN to the server. An error marks the server as skipped only if no earlier SYN could be sent.
func (t *serverProbe) sendSYN(routes Routes, sockets *probeSockets) {
	var err error
	if !t.Tunnel && t.serverMAC == nil {
		t.serverMAC, err = routes.LinkLayerAddress(t.Addr)
	}
	if err == nil {
		err = t.send(sockets, t.syn)
	}
	if err == nil {
		t.result.Reply, t.result.Skipped = model.SYNUnanswered, ""
	} else if t.result.Reply == "" {
		t.result.Skipped = err.Error()
	}
}

func (t *serverProbe) send(sockets *probeSockets, s ippacket.Segment) error {
	if t.Tunnel {
		return sockets.sendRouted(t.Addr, ippacket.Encapsulate(s.From.Addr(), t.Addr, ippacket.DefaultTTL, s.Packet()))
	}
	return sockets.sendToNeighbor(*t.serverMAC, s.Packet())
}

// awaitReplies records the replies of one interval, and returns the targets that have not replied.
func awaitReplies(sockets *probeSockets, targets []*serverProbe) ([]*serverProbe, error) {
	deadline := time.Now().Add(interval)
	for len(targets) > 0 {
		packet, err := sockets.receive(deadline)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			break
		}
		if err != nil {
			return targets, fmt.Errorf("wait for replies: %w", err)
		}

		reply := ippacket.ParseSegment(packet)
		for _, t := range targets {
			if t.result.Reply != "" && reply.IsReplyTo(t.syn) {
				t.recordReply(sockets, reply)
			}
		}
		targets = slices.DeleteFunc(targets, (*serverProbe).hasReplied)
	}
	return targets, nil
}

// recordReply stores the result of a reply. It resets an accepted connection, so that the server does not retransmit its
// SYN-ACK.
func (t *serverProbe) recordReply(sockets *probeSockets, reply ippacket.Segment) {
	switch {
	case reply.Flags&ippacket.RST != 0:
		t.result.Reply = model.SYNRefused
	case reply.Flags&ippacket.SYN != 0:
		t.result.Reply = model.SYNAccepted
		reset := ippacket.Segment{From: t.syn.From, To: t.syn.To, Seq: reply.Ack, Flags: ippacket.RST, Window: window}
		_ = t.send(sockets, reset) // if the RST is lost, the server drops the half-open connection after a minute
	}
}
