package scripts

import (
	"bytes"
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/election/liveness"
)

// deliverAfterDelay lets a packet arrive after its time on the LAN, unless it gets lost. The caller holds mu, and so
// does arrive.
func (w *world) deliverAfterDelay(arrive func()) {
	if w.random.Float64() >= w.loss {
		time.AfterFunc(time.Millisecond+time.Duration(w.random.Int64N(int64(w.jitter)+1)), func() { w.locked(arrive) })
	}
}

// socket is a speaker's UDP socket. Datagrams wait in it while the process is frozen.
type socket struct {
	*process
	handle func(liveness.Datagram)
	inbox  chan liveness.Datagram
	closed chan struct{}
}

func (p *speakerProcess) listen(_ context.Context, _ netip.AddrPort, handle func(liveness.Datagram)) (liveness.Conn, error) {
	s := &socket{p.process, handle, make(chan liveness.Datagram, 256), make(chan struct{})}
	p.locked(func() { p.socket = s })
	return s, nil
}

func (s *socket) Run() {
	for {
		select {
		case <-s.closed:
			return
		case d := <-s.inbox:
			s.waitWhileFrozen()
			s.handle(d)
		}
	}
}

func (s *socket) CatchUp() {
	for {
		select {
		case d := <-s.inbox:
			s.handle(d)
		default:
			return
		}
	}
}

// Admit changes nothing, because only nodes send datagrams.
func (s *socket) Admit([]netip.Addr) error { return nil }

func (s *socket) Close() error {
	close(s.closed)
	return nil
}

// Send delivers a datagram. A node without a speaker refuses it.
func (s *socket) Send(to netip.AddrPort, data []byte) error {
	s.waitWhileFrozen()
	s.locked(func() {
		if !bytes.Contains(data, []byte(`"note"`)) {
			s.node.costs["signs of life"]++
		}
		i := slices.IndexFunc(s.nodes, func(n *node) bool { return n.addresses[0] == to.Addr() })
		if i < 0 || s.dead || !s.node.canSend() || s.node.isCut("port") {
			return
		}
		from, n := s.node, s.nodes[i]
		s.deliverAfterDelay(func() {
			switch p := n.speaker; {
			case !n.canReceive() || n.isCut("port"):
			case p != nil && !p.dead && p.socket != nil:
				p.socket.enqueue(liveness.Datagram{From: from.addresses[0], Hops: liveness.OnLinkTTL, Data: data})
			case n.canSend() && from.canReceive():
				s.deliverAfterDelay(func() { s.enqueue(liveness.Datagram{From: n.addresses[0], PortUnreachable: true}) })
			}
		})
	})
	return nil
}

func (s *socket) enqueue(d liveness.Datagram) {
	select {
	case s.inbox <- d:
	default: // the buffer is full
	}
}
