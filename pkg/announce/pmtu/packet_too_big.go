// Package pmtu keeps path MTU discovery working behind ECMP. It forwards the ICMP errors "fragmentation needed" and
// "packet too big" to the other nodes that announce a VIP by BGP.
//
// A router chooses the node for an ICMP error by hashing the error's own addresses (RFC 7690), so the error usually
// reaches a node that does not have the connection. If IPVS on this node does not consume the error, it is forwarded to
// all other nodes that announce the VIP. Their kernels restore the VIP as its destination
// (pkg/datapath/nftables/rules/pmtu.nft), and the node that has the connection passes the error to the backend.
//
// The sysctl schedule_icmp of IPVS is no alternative, because it would work only with the forwarding mode Transparent.
package pmtu

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"
	"golang.org/x/time/rate"
	"k8s.io/klog/v2"
)

const (
	// packetsPerSecond limits how many ICMP errors a node forwards in each IP family, because anybody can forge them.
	packetsPerSecond = 1000
	// repeatAfter is how long further ICMP errors for the same connection are not forwarded. Every oversized packet in
	// flight causes an error, and one is enough. A longer time would delay recovery if the forwarded error is lost.
	repeatAfter = 200 * time.Millisecond
)

// Nodes tells the Forwarder to which nodes to forward ICMP errors. Its methods must be safe for concurrent use.
type Nodes interface {
	// Announcers returns an address of each other node that announces a VIP by BGP, in the VIP's family.
	Announcers(vip netip.Addr) []netip.Addr
	// IsNode reports whether an address belongs to a node.
	IsNode(addr netip.Addr) bool
}

// Forwarder forwards ICMP "packet too big" errors to other nodes. Create it with New.
type Forwarder struct {
	nodes       atomic.Pointer[Nodes]
	startSignal chan struct{}
	startOnce   func()
	listen      func(ctx context.Context, network string) (net.PacketConn, error)
}

// New returns a Forwarder that opens no socket before Set.
func New() *Forwarder { return NewOnSockets(listen) }

// NewOnSockets is like New, but opens its sockets with the given function, so that it can run on a simulated network.
func NewOnSockets(listen func(ctx context.Context, network string) (net.PacketConn, error)) *Forwarder {
	f := &Forwarder{startSignal: make(chan struct{}), listen: listen}
	f.startOnce = sync.OnceFunc(func() { close(f.startSignal) })
	return f
}

// Set sets the nodes to forward to. Call it while this node has BGP VIPs. The first call makes Run open its sockets.
func (f *Forwarder) Set(nodes Nodes) {
	f.nodes.Store(&nodes)
	f.startOnce()
}

// Run waits for the first call of Set, and then forwards ICMP errors until the context ends.
func (f *Forwarder) Run(ctx context.Context) {
	select {
	case <-ctx.Done():
		return
	case <-f.startSignal:
	}
	var families sync.WaitGroup
	for _, network := range []string{"ip4:1", "ip6:58"} {
		conn, err := f.listen(ctx, network)
		if err != nil { // not fatal, because IPv6 may be disabled on the node
			klog.FromContext(ctx).Info("Cannot forward ICMP errors to other nodes", "network", network,
				"problem", err.Error())
			continue
		}
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		families.Go(func() { f.forwardErrors(conn) })
	}
	families.Wait()
}

func listen(ctx context.Context, network string) (net.PacketConn, error) {
	conn, err := new(net.ListenConfig).ListenPacket(ctx, network, "")
	if err != nil {
		return nil, err
	}

	if network == "ip4:1" {
		var filter ipv4.ICMPFilter
		filter.SetAll(true)
		filter.Accept(ipv4.ICMPTypeDestinationUnreachable)
		err = ipv4.NewPacketConn(conn).SetICMPFilter(&filter)
	} else {
		var filter ipv6.ICMPFilter
		filter.SetAll(true)
		filter.Accept(ipv6.ICMPTypePacketTooBig)
		err = ipv6.NewPacketConn(conn).SetICMPFilter(&filter)
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// forwardErrors forwards the errors that arrive at a socket, until the socket is closed.
func (f *Forwarder) forwardErrors(conn net.PacketConn) {
	limiter := rate.NewLimiter(packetsPerSecond, 5*packetsPerSecond)
	buffer := make([]byte, 1500)
	recent, since := map[connection]bool{}, time.Now()

	for {
		size, source, err := conn.ReadFrom(buffer)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if time.Since(since) > repeatAfter {
			recent, since = map[connection]bool{}, time.Now()
		}

		from, isIP := source.(*net.IPAddr)
		c, ok := quotedConnection(buffer[:size])
		if err != nil || !isIP || !ok {
			continue
		}
		if recent[c] || limiter.Tokens() < 1 {
			continue
		}

		nodes := *f.nodes.Load()
		if sender, _ := netip.AddrFromSlice(from.IP); nodes.IsNode(sender.Unmap()) {
			continue // another node forwarded this error, so forwarding it again would loop
		}
		if others := nodes.Announcers(c.vip); len(others) > 0 && limiter.AllowN(time.Now(), len(others)) {
			recent[c] = true
			for _, node := range others {
				// Ignore a failed write: the backend's next oversized packet causes another ICMP error.
				_, _ = conn.WriteTo(buffer[:size], &net.IPAddr{IP: node.AsSlice()})
			}
		}
	}
}

// connection names the connection of a packet that was too big.
type connection struct {
	vip, client netip.Addr
	ports       [4]byte
}

// quotedConnection returns the connection of the packet that is quoted in an ICMP error (RFC 1191, RFC 4443).
func quotedConnection(message []byte) (c connection, ok bool) {
	const header, fragmentationNeeded = 8, 4
	quotesIPv4 := len(message) >= header+ipv4.HeaderLen+4 && message[header]>>4 == 4
	quotesIPv6 := len(message) >= header+ipv6.HeaderLen+4 && message[header]>>4 == 6
	switch {
	case quotesIPv4 && message[0] == byte(ipv4.ICMPTypeDestinationUnreachable) && message[1] == fragmentationNeeded:
		p := message[header:]
		return connection{netip.AddrFrom4([4]byte(p[12:])), netip.AddrFrom4([4]byte(p[16:])), [4]byte(p[20:])}, true
	case quotesIPv6 && message[0] == byte(ipv6.ICMPTypePacketTooBig):
		p := message[header:]
		return connection{netip.AddrFrom16([16]byte(p[8:])), netip.AddrFrom16([16]byte(p[24:])), [4]byte(p[40:])}, true
	}
	return connection{}, false
}
