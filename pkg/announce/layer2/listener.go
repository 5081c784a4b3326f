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
	conn            *packet.Conn
	multicastGroups map[netip.Addr]bool // multicast groups that the interface has joined
	failed          atomic.Bool
}

// listenForAddress makes sure that a socket receives messages about the address of a binding.
func (p *socketTransport) listenForAddress(s *interfaceSocket, b model.Binding) (err error) {
	if b.Addr.Is4() {
		s.arpListener, err = p.ensureListener(s, s.arpListener, b.Interface, unix.ETH_P_ARP, arpFilter)
	} else {
		s.ndpListener, err = p.ensureListener(s, s.ndpListener, b.Interface, unix.ETH_P_IPV6, ndpFilter)
		if err == nil {
			err = s.ndpListener.joinSolicitedNode(b.Addr)
		}
	}
	if err != nil {
		return fmt.Errorf("listen on %s for other users of %s: %w", b.Interface, b.Addr, err)
	}
	return nil
}

// ensureListener returns current if its socket still works, and otherwise opens a new listening socket. The socket is bound
// to one Ethernet protocol (ARP or IPv6), so it does not receive the host's own packets and does not slow down other
// traffic.
func (p *socketTransport) ensureListener(
	s *interfaceSocket, current *listener, name string, protocol int, filter []bpf.Instruction,
) (*listener, error) {
	if current != nil && !current.failed.Load() {
		return current, nil
	}
	current.close()

	program, err := bpf.Assemble(filter)
	if err != nil {
		return nil, err
	}
	ifi := &net.Interface{Name: name, Index: s.ifIndex, HardwareAddr: s.mac}
	conn, err := packet.Listen(ifi, packet.Raw, protocol, &packet.Config{Filter: program})
	if err != nil {
		return nil, err
	}

	l := &listener{conn: conn, multicastGroups: map[netip.Addr]bool{}}
	p.readers.Go(func() { l.readLoop(name, p.monitor) })
	return l, nil
}

// joinSolicitedNode makes the network card accept packets for the solicited-node group of an address (RFC 4291,
// section 2.7.1). Probes for the address go to this group. The kernel joins the group only once
// the address is bound. Addresses with the same last 24 bits share a group.
func (l *listener) joinSolicitedNode(addr netip.Addr) error {
	group, err := ndp.SolicitedNodeMulticast(addr)
	if err != nil || l.multicastGroups[group] {
		return err
	}
	if err := l.conn.JoinGroup(multicastMAC(group)); err != nil {
		return err
	}
	l.multicastGroups[group] = true
	return nil
}

// readLoop receives frames until the socket closes. An interface that goes down causes a single error;
// the socket keeps working afterwards.
func (l *listener) readLoop(name string, monitor *claimMonitor) {
	frame := make([]byte, maxNDPFrame)
	for {
		n, _, err := l.conn.ReadFrom(frame)
		if err == nil {
			monitor.handleFrame(name, frame[:n])
		} else if !errors.Is(err, unix.ENETDOWN) {
			// The socket is closed or its interface is gone. The next announcement opens a new socket.
			l.failed.Store(true)
			return
		}
	}
}

// readPendingFrames handles the frames that are waiting in the socket because its reader goroutine has not read them yet.
func (l *listener) readPendingFrames(name string, monitor *claimMonitor) {
	if l == nil {
		return
	}
	raw, err := l.conn.SyscallConn()
	if err != nil {
		return // the socket is closed
	}
	frame := make([]byte, maxNDPFrame)
	_ = raw.Control(func(fd uintptr) {
		for range maxPendingClaims {
			n, _, err := unix.Recvfrom(int(fd), frame, unix.MSG_DONTWAIT)
			if err != nil {
				return
			}
			monitor.handleFrame(name, frame[:n])
		}
	})
}

// readPendingFrames reads all waiting frames before a probe ends, so that no answer is missed: on a busy node, the goroutines
// that read may be late.
func (p *socketTransport) readPendingFrames() {
	for name, s := range p.sockets {
		s.arpListener.readPendingFrames(name, p.monitor)
		s.ndpListener.readPendingFrames(name, p.monitor)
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

func (p *socketTransport) isOwnMAC(mac macAddr) bool {
	if p.ownMACs[mac] || time.Since(p.ownMACsReadAt) < macCacheTime {
		return p.ownMACs[mac]
	}
	interfaces, err := net.Interfaces()
	if err != nil {
		return false
	}
	p.ownMACs = map[macAddr]bool{}
	p.ownMACsReadAt = time.Now()
	for _, ifi := range interfaces {
		if len(ifi.HardwareAddr) == len(mac) {
			p.ownMACs[macAddr(ifi.HardwareAddr)] = true
		}
	}
	return p.ownMACs[mac]
}
