package layer2

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/mdlayher/ndp"
	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// listener is a socket and the state of its reader goroutine.
type listener struct {
	conn   *packet.Conn
	groups map[netip.Addr]bool // multicast groups that the interface has joined
	failed atomic.Bool
}

// listenFor makes sure that a socket receives messages about the address of a binding.
func (p *packetLink) listenFor(s *socket, b model.Binding) (err error) {
	if b.Addr.Is4() {
		s.arp, err = p.listener(s, s.arp, b.Interface, unix.ETH_P_ARP, arpFilter)
	} else {
		s.ndp, err = p.listener(s, s.ndp, b.Interface, unix.ETH_P_IPV6, ndpFilter)
		if err == nil {
			err = s.ndp.join(b.Addr)
		}
	}
	if err != nil {
		return fmt.Errorf("listen on %s for other users of %s: %w", b.Interface, b.Addr, err)
	}
	return nil
}

// listener returns current if its socket still works, and otherwise opens a new listening socket. The socket is bound
// to one Ethernet protocol (ARP or IPv6), so it does not receive the host's own packets and does not slow down other
// traffic.
func (p *packetLink) listener(
	s *socket, current *listener, name string, protocol int, filter []bpf.Instruction,
) (*listener, error) {
	if current != nil && !current.failed.Load() {
		return current, nil
	}
	current.close()
	program, err := bpf.Assemble(filter)
	if err != nil {
		return nil, err
	}
	ifi := &net.Interface{Name: name, Index: s.index, HardwareAddr: s.mac}
	conn, err := packet.Listen(ifi, packet.Raw, protocol, &packet.Config{Filter: program})
	if err != nil {
		return nil, err
	}
	l := &listener{conn: conn, groups: map[netip.Addr]bool{}}
	p.readers.Go(func() { l.read(name, p.monitor) })
	return l, nil
}

// join makes the network card accept packets for the solicited-node group of an address (RFC 4291,
// section 2.7.1). Probes for the address go to this group. The kernel joins the group only once
// the address is bound. Addresses with the same last 24 bits share a group.
func (l *listener) join(addr netip.Addr) error {
	group, err := ndp.SolicitedNodeMulticast(addr)
	if err != nil || l.groups[group] {
		return err
	}
	if err := l.conn.JoinGroup(groupMAC(group)); err != nil {
		return err
	}
	l.groups[group] = true
	return nil
}

// read receives frames until the socket closes. An interface that goes down causes a single error;
// the socket keeps working afterwards.
func (l *listener) read(name string, monitor *monitor) {
	frame := make([]byte, maxNDPFrame)
	for {
		n, _, err := l.conn.ReadFrom(frame)
		if err == nil {
			monitor.receive(name, frame[:n])
		} else if !errors.Is(err, unix.ENETDOWN) {
			// The socket is closed or its interface is gone. The next announcement opens a new socket.
			l.failed.Store(true)
			return
		}
	}
}

// catchUp handles the frames that are waiting in the socket because its reader goroutine has not read them yet.
func (l *listener) catchUp(name string, monitor *monitor) {
	if l == nil {
		return
	}
	raw, err := l.conn.SyscallConn()
	if err != nil {
		return // the socket is closed
	}
	frame := make([]byte, maxNDPFrame)
	_ = raw.Control(func(fd uintptr) {
		for range maxPending {
			n, _, err := unix.Recvfrom(int(fd), frame, unix.MSG_DONTWAIT)
			if err != nil {
				return
			}
			monitor.receive(name, frame[:n])
		}
	})
}

// catchUp reads all waiting frames before a probe ends, so that no answer is missed: on a busy node, the goroutines
// that read may be late.
func (p *packetLink) catchUp() {
	for name, s := range p.sockets {
		s.arp.catchUp(name, p.monitor)
		s.ndp.catchUp(name, p.monitor)
	}
}

// close closes the socket. It ignores errors, because there is no buffered data to lose.
func (l *listener) close() {
	if l != nil {
		_ = l.conn.Close()
	}
}

// macCacheTime is how long the list of this host's MAC addresses is cached. After this time, looking up a MAC address
// that is not in the list reads the list again.
const macCacheTime = 200 * time.Millisecond

func (p *packetLink) isOwnMAC(mac macAddr) bool {
	if p.macs[mac] || time.Since(p.macsReadAt) < macCacheTime {
		return p.macs[mac]
	}
	interfaces, err := net.Interfaces()
	if err != nil {
		return false
	}
	p.macs = map[macAddr]bool{}
	p.macsReadAt = time.Now()
	for _, ifi := range interfaces {
		if len(ifi.HardwareAddr) == len(mac) {
			p.macs[macAddr(ifi.HardwareAddr)] = true
		}
	}
	return p.macs[mac]
}
