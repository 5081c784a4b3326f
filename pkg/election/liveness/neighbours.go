// Package liveness exchanges signs of life with the programs of other hosts, and notices within
// half a second that a program or its host is gone.
//
// Speakers and fairlead-lb share Socket. A Socket shows whether a datagram passed a router, and whether
// a host refused a datagram because no program listens there. Only speakers use Neighbours, which asks
// the other speakers questions and reports who answers. The package decides nothing about VIPs: see
// package election. Neighbours also carries the notes of package tunnelprobe between two speakers.
//
// Nothing is signed. An answer repeats the random number of its question, so only a host that sees
// the question can forge the answer. On a switched LAN a host sees foreign questions only by false ARP or
// neighbour discovery. With false ARP the host could take the VIPs themselves.
package liveness

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"sync"
	"time"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// Config configures Neighbours. All fields but Listen are required.
type Config struct {
	// Node is the name of this node.
	Node string
	// Port is the UDP port of all speakers.
	Port int
	// Clock is election.BootTime outside tests.
	Clock func() election.Instant
	// Addresses returns an address of each node by name, this node included. An address may be
	// missing while it is unknown.
	Addresses func() map[string]netip.Addr
	// News returns what this speaker tells a peer with each answer.
	News func(peer string) election.LivenessMessage
	// Asked is called when a peer without the API server asks whether this speaker reaches it. The
	// next News should tell.
	Asked func()
	// Notify is called after Reach has changed in a way that may need a decision. It must not
	// block, and any goroutine may call it.
	Notify func()
	// Told gets what a peer has passed to Tell. It must not block.
	Told func(peer string, note json.RawMessage)
	// Listen replaces the function Listen. Nil outside tests.
	Listen func(context.Context, netip.AddrPort, func(Datagram)) (Conn, error)
}

// Conn has the methods of a Socket.
type Conn interface {
	Run()
	CatchUp()
	Send(to netip.AddrPort, data []byte) error
	Close() error
}

const (
	// askEvery is the time between two questions to a watched peer, and to a peer that did not
	// answer the last question.
	askEvery = 100 * time.Millisecond
	// A watched peer that did not answer for askEvery is asked again every askAgain, until insist
	// has passed. So some lost datagrams do not look like a dead peer. If the peer took longer than
	// askEvery for an answer lately, more questions would only give a busy node more work.
	askAgain = 25 * time.Millisecond
	insist   = 500 * time.Millisecond
	// All other peers are asked every askOthers. In a large cluster the time is askSpread for each
	// peer.
	askOthers = time.Second
	askSpread = 5 * time.Millisecond
	// missedMost bounds the nodes that a question names, so that it fits into one packet.
	missedMost = 3
	// openEvery is the time between two attempts to open the socket. The address of a node may be
	// new. The speaker also looks for new addresses of nodes that often.
	openEvery = time.Second
)

// Monitor knows which speakers answer this speaker. It implements election.Liveness.
type Monitor struct {
	config Config
	wake   chan struct{} // has an element when questions may be due

	mu        sync.Mutex
	socket    Conn                  // nil while nothing is bound
	peers     map[netip.Addr]*peer  // without the skipped nodes
	addresses map[string]netip.Addr // of the nodes
	names     map[netip.Addr]string // of the other nodes
	skipped   func(node string) bool
	watched   map[string]bool
	askAll    bool     // ask all peers now
	lacksAPI  bool     // the next questions say that the API server does not answer this speaker
	missed    []string // the next questions name these nodes
}

// New returns Neighbours that have not sent anything yet.
func New(config Config) *Monitor {
	if config.Listen == nil {
		config.Listen = func(ctx context.Context, at netip.AddrPort, handle func(Datagram)) (Conn, error) {
			return Listen(ctx, at, handle)
		}
	}
	return &Monitor{
		config: config, wake: make(chan struct{}, 1), peers: map[netip.Addr]*peer{},
		skipped: func(string) bool { return false },
	}
}

// Run asks and answers until the context ends.
func (n *Monitor) Run(ctx context.Context) error {
	logger, complaint := klog.FromContext(ctx), ""
	for ctx.Err() == nil {
		own := n.readAddresses()
		if !own.IsValid() {
			n.sleep(ctx, askEvery) // a starting speaker gets the Nodes in a moment
			continue
		}
		err := n.serve(ctx, own)
		if err == nil {
			complaint = ""
			continue
		}
		if err.Error() != complaint {
			complaint = err.Error()
			logger.Error(err, "Cannot listen to other speakers, will retry; until then only "+
				"Leases reveal dead speakers", "address", own, "port", n.config.Port)
		}
		n.sleep(ctx, openEvery)
	}
	return nil
}

// serve asks and answers until the context ends or the node's address changes.
func (n *Monitor) serve(ctx context.Context, own netip.Addr) error {
	at := netip.AddrPortFrom(own, uint16(n.config.Port))
	socket, err := n.config.Listen(ctx, at, n.receive)
	if err != nil {
		return fmt.Errorf("listen on %s by UDP: %w", at, err)
	}
	n.setSocket(socket)
	var work sync.WaitGroup
	work.Go(socket.Run)
	defer func() {
		n.setSocket(nil)
		_ = socket.Close() // ends socket.Run
		work.Wait()
	}()
	for looked := time.Now(); ctx.Err() == nil; {
		if time.Since(looked) >= openEvery {
			looked = time.Now()
			if n.readAddresses() != own {
				return nil
			}
		}
		n.sleep(ctx, n.ask(ctx, socket))
	}
	return nil
}

// sleep returns after a time, a signal or the end of the context.
func (n *Monitor) sleep(ctx context.Context, most time.Duration) {
	timer := time.NewTimer(most)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-n.wake:
	case <-timer.C:
	}
}

func (n *Monitor) wakeUp() {
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

func (n *Monitor) setSocket(socket Conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.socket = socket
}

// readAddresses makes the peers match the nodes of the cluster, and returns the address of this
// node.
func (n *Monitor) readAddresses() netip.Addr {
	addresses := n.config.Addresses()
	own := addresses[n.config.Node].Unmap()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !maps.Equal(n.addresses, addresses) {
		n.addresses, n.names = addresses, make(map[netip.Addr]string, len(addresses))
		for name, addr := range addresses {
			addr = addr.Unmap()
			if name != n.config.Node && addr != own {
				n.names[addr] = name
			}
		}
		n.choosePeers()
	}
	return own
}

// choosePeers makes a peer of each node that is not skipped. The caller holds mu.
func (n *Monitor) choosePeers() {
	peers := map[netip.Addr]*peer{}
	for addr, name := range n.names {
		if !n.skipped(name) {
			peers[addr] = n.peers[addr]
		}
	}
	for addr, p := range peers {
		if name := n.names[addr]; p == nil || p.name != name {
			peers[addr] = newPeer(name, n.config.Clock(), time.Duration(len(peers)+1)*askSpread)
		}
	}
	n.peers = peers
}

// Skip sets the nodes that get neither questions nor answers. Notes pass nevertheless.
func (n *Monitor) Skip(skipped func(node string) bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.skipped = skipped
	n.choosePeers()
	n.wakeUp()
}

// Watch sets the peers whose silence this speaker should notice at once.
func (n *Monitor) Watch(nodes []string) {
	watched := model.SetOf(nodes)
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, p := range n.peers {
		if watched[p.name] && !n.watched[p.name] {
			p.dueAt = 0
			n.wakeUp()
		}
	}
	n.watched = watched
}

// AskAll asks all peers now. lacksAPI says that the API server does not answer this speaker. The peers then
// ask the missed nodes themselves.
func (n *Monitor) AskAll(lacksAPI bool, missed []string) {
	n.mu.Lock()
	n.askAll, n.lacksAPI = true, lacksAPI
	n.missed = append(n.missed, missed[:min(len(missed), missedMost-len(n.missed))]...)
	n.mu.Unlock()
	n.wakeUp()
}

// Tell sends a note to the speaker of a node, once. Older speakers ignore it.
func (n *Monitor) Tell(node string, note json.RawMessage) {
	n.mu.Lock()
	socket, to := n.socket, n.addresses[node]
	n.mu.Unlock()
	if socket != nil && to.IsValid() {
		// The caller notices a lost note by the missing answer.
		_ = socket.Send(netip.AddrPortFrom(to, uint16(n.config.Port)), message{Note: note}.encode())
	}
}

// Reach returns what is known about the peers by now, by node.
func (n *Monitor) Reach() map[string]election.PeerLiveness {
	n.mu.Lock()
	socket := n.socket
	n.mu.Unlock()
	if socket != nil {
		socket.CatchUp()
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	out := make(map[string]election.PeerLiveness, len(n.peers))
	for _, p := range n.peers {
		out[p.name] = p.reach
	}
	return out
}

// othersEvery returns the time between two questions to a peer that answers and is not watched. The
// caller holds mu.
func (n *Monitor) othersEvery() time.Duration {
	return max(askOthers, time.Duration(len(n.peers))*askSpread)
}

// ask sends all questions that are due, and returns the time until the next question.
func (n *Monitor) ask(ctx context.Context, socket Conn) time.Duration {
	questions, next := n.due()
	for addr, question := range questions {
		n.send(ctx, socket, addr, question)
	}
	return next.Sub(n.config.Clock())
}

// due returns the questions to send now, and when to look again.
func (n *Monitor) due() (questions map[netip.Addr]message, next election.Instant) {
	now, news := n.config.Clock(), false
	questions, next = map[netip.Addr]message{}, now.Add(askEvery)
	n.mu.Lock()
	if len(n.peers) == 0 {
		next = now.Add(openEvery)
	}
	for addr, p := range n.peers {
		if now >= p.dueAt || n.askAll {
			question := p.ask(now, n.lacksAPI)
			question.Missed = n.missed
			questions[addr] = question
			p.dueAt = now.Add(p.pause(now, n.watched[p.name], n.othersEvery()))
		}
		next = min(next, p.dueAt)
		news = p.look(now) || news
	}
	n.askAll, n.lacksAPI, n.missed = false, false, nil
	n.mu.Unlock()
	if news {
		n.config.Notify()
	}
	return questions, next
}

// send sends a message. Errors are only logged for the curious: silence tells the same.
func (n *Monitor) send(ctx context.Context, socket Conn, to netip.Addr, m message) {
	err := socket.Send(netip.AddrPortFrom(to, uint16(n.config.Port)), m.encode())
	if err != nil {
		klog.FromContext(ctx).V(4).Info("Cannot send to a speaker", "to", to, "problem", err.Error())
	}
}
