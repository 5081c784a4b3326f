package scripts

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
)

// subscriber is a TCP connection whose client only waits. It sends nothing but the ACK that answers a tickle. The
// world's mu guards it.
type subscriber struct {
	model.Connection // as it began
	host             string
	node             *node // nil for the client outside the cluster
	isUncounted      bool  // see openIdleConnections
	wasReset         bool
}

const (
	outsideHost = "client"
	// Subscribers have the ports from firstPort on. Those below belong to openIdleConnections.
	firstPort = 40000
	// portsTried is enough for the hash to choose each backend of a script.
	portsTried = 64
)

func (p *scriptRun) subscriberCommands() map[string]command {
	onHosts := func(usage string, run func(word, host string) error) command {
		return silentCommand(usage+" HOST...", func(args []string) error {
			p.mu.Lock()
			defer p.mu.Unlock()
			for _, host := range args[1:] {
				if err := run(args[0], host); err != nil {
					return fmt.Errorf("%s: %w", host, err)
				}
			}
			return nil
		})
	}
	return map[string]command{
		"subscribe": onHosts("FRONTEND", p.subscribe), "subscribers": onHosts("STATE", p.expectOutcome),
		"publish": silentCommand("HOST", func(args []string) (err error) {
			p.locked(func() { err = p.publish(args[0]) })
			return err
		}),
		"send": silentCommand("HOST", func(args []string) error {
			p.locked(func() { p.sendFromSubscribers(args[0]) })
			return nil
		}),
		"no-late-tickles": silentCommand("", p.expectNoLateTickles),
	}
}

func (p *scriptRun) expectNoLateTickles([]string) (err error) {
	p.locked(func() {
		if p.client.lateTickles > 0 {
			err = fmt.Errorf("nodes sent %d tickles from a VIP that they no longer had", p.client.lateTickles)
		}
	})
	return err
}

// outsideAddress returns the address of the client in the family of a VIP.
func outsideAddress(vip netip.Addr) netip.Addr {
	if vip.Is4() {
		return netip.MustParseAddr("192.0.2.50")
	}
	return netip.MustParseAddr("2001:db8::50")
}

// findHost returns the node and the source IP of a host. Linux gives a program of the holder the VIP as source IP.
func (w *world) findHost(host string, vip netip.Addr) (*node, netip.Addr, error) {
	if host == outsideHost {
		return nil, outsideAddress(vip), nil
	}
	name, isPod := strings.CutPrefix(host, "pod-")
	n, err := w.nodeNamed(name)
	switch {
	case err != nil:
		return nil, netip.Addr{}, err
	case isPod:
		return n, n.podNetworks[vip.BitLen()/128].Addr(), nil
	case n.isLocal(vip):
		return n, vip, nil
	}
	return n, n.sourceIP(vip), nil
}

// subscribe opens a connection from a host to each backend of a frontend, through each node that gets its packets.
func (w *world) subscribe(frontend, host string) error {
	to := netip.MustParseAddrPort(frontend)
	home, addr, err := w.findHost(host, to.Addr())
	if err != nil {
		return err
	}
	taken := map[string]bool{}
	for range portsTried {
		w.client.portsUsed++
		s := &subscriber{host: host, node: home}
		s.Client, s.To = netip.AddrPortFrom(addr, firstPort+w.client.portsUsed), to
		n, opened, answered := w.routeSubscriber(s)
		if !answered {
			continue
		}
		podNode, atPod, answered := n.throughLocalTunnel(opened, true)
		if !answered || taken[n.name+atPod.Backend.String()] {
			continue
		}
		taken[n.name+atPod.Backend.String()] = true
		s.Connection = atPod.Connection
		n.kernel.connections.add(opened)
		podNode.kernel.connections.add(atPod)
		if home != nil && home != n {
			home.kernel.connections.add(tableEntry{Connection: model.Connection{Client: s.Client, To: to, Backend: to, SourceIP: addr, Replied: true}})
		}
		w.client.subscribers = append(w.client.subscribers, s)
	}
	if len(taken) == 0 {
		return fmt.Errorf("no backend of %s answers", frontend)
	}
	return nil
}

// holderFor returns the node that takes the next packet of a subscriber, or nil.
func (w *world) holderFor(s *subscriber) (n *node) {
	vip := s.To.Addr()
	ways := w.entryNodes(vip)
	if s.node != nil && s.node.kernel != nil && s.node.isLocal(vip) {
		n = s.node
	} else if len(ways) > 0 {
		n = ways[int(s.Client.Port())%len(ways)]
	}
	if n == nil || !n.isLinkUpTo(vip) || !n.isLocal(vip) {
		return nil
	}
	return n
}

// routeSubscriber returns the node that takes the next packet of a subscriber, with the entry that it has or would make.
func (w *world) routeSubscriber(s *subscriber) (n *node, entry tableEntry, answered bool) {
	if n = w.holderFor(s); n == nil {
		return nil, entry, false
	}
	if known, found := n.kernel.connections.find(s.Client, s.To); found && known.Backend != s.To {
		return n, known, true
	}
	entry, answered = n.scheduleConnection(s.Client, s.To, !s.Backend.IsValid())
	entry.counted = !s.isUncounted
	return n, entry, answered
}

// continuesWith reports whether the backend would know the packets of an entry. Otherwise it answers with a reset.
func (s *subscriber) continuesWith(e tableEntry) bool {
	return e.Backend == s.Backend && e.SourceIP == s.SourceIP
}

func (s *subscriber) segment() segment { return segment{client: s.Client, to: s.To, home: s.node} }

// sendACK follows a packet of a subscriber.
func (w *world) sendACK(s *subscriber) fate {
	n, entry, answered := w.routeSubscriber(s)
	if n == nil {
		return getsLost
	}
	switch at, result := n.receiveFromClient(s.segment()); {
	case result == arrives:
		n = at
		entry, _ = at.kernel.connections.find(s.Client, s.To)
	case result != notPassed:
		return result
	case !answered:
		return getsLost
	}
	_, atPod, answered := n.throughLocalTunnel(entry, false)
	if !answered {
		return getsLost
	}
	if !s.continuesWith(atPod) {
		return getsReset
	}
	n.kernel.connections.add(entry)
	return arrives
}

func (w *world) answerTickle(s *subscriber) {
	if !s.wasReset && w.sendACK(s) == getsReset {
		s.wasReset = true
		w.closePassed(s.Client)
	}
}

// sendFromSubscribers lets each subscriber of a host send one packet, as if it had been tickled.
func (w *world) sendFromSubscribers(host string) {
	for _, s := range w.client.subscribers {
		if s.host == host {
			w.answerTickle(s)
		}
	}
}

// subscriberOutcome tries the next packet of a subscriber, and undoes its effects.
func (w *world) subscriberOutcome(s *subscriber) string {
	if s.wasReset {
		return "reset"
	}
	for _, n := range w.nodes {
		if k := n.kernel; k != nil {
			entries, unproven := slices.Clone(k.connections.entries), maps.Clone(k.handovers.unproven)
			defer func() { k.connections.entries, k.handovers.unproven = entries, unproven }()
		}
	}
	if w.sendACK(s) == arrives {
		return "served"
	}
	return "untold"
}

// publish lets the backends send a message to the subscribers of a host. It fails unless all messages arrive.
func (w *world) publish(host string) error {
	for _, s := range w.client.subscribers {
		if s.host != host {
			continue
		}
		i := slices.IndexFunc(w.nodes, func(n *node) bool { return n.kernel != nil && n.hasBackendFor(s.segment()) })
		if i < 0 {
			return fmt.Errorf("no node has the connection from %s", s.Client)
		}
		entry, _ := w.nodes[i].kernel.connections.find(s.Client, s.To)
		if _, result := w.nodes[i].answer(s.segment(), arrives, entry.Kept); result != arrives {
			return fmt.Errorf("the message to %s got lost", s.Client)
		}
	}
	return nil
}

func (w *world) expectOutcome(want, host string) error {
	var outcomes []string
	for _, s := range w.client.subscribers {
		if s.host == host {
			outcomes = append(outcomes, w.subscriberOutcome(s))
		}
	}
	if strings.Join(model.SortedUnique(slices.Clone(outcomes), strings.Compare), ",") != want {
		return fmt.Errorf("the subscribers are %v", outcomes)
	}
	return nil
}

// openIdleConnections gives each node that serves a frontend an idle connection of the client, so that every move has somebody to
// tickle. IPVS does not count it, because it would prolong each drain.
func (w *world) openIdleConnections(f model.Frontend) {
	if f.Proto != model.TCP {
		return
	}
	for _, n := range w.entryNodes(f.Addr) {
		if n.kernel == nil {
			continue
		}
		client, to := netip.AddrPortFrom(outsideAddress(f.Addr), uint16(firstPort-n.number)), netip.AddrPortFrom(f.Addr, f.Port)
		if _, found := n.kernel.connections.find(client, to); found || !n.isLocal(f.Addr) {
			continue
		}
		if entry, answered := n.scheduleConnection(client, to, true); answered {
			n.kernel.connections.add(entry)
		}
	}
}
