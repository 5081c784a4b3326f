package nftables

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/ippacket"
	"github.com/fairlead/fairlead/pkg/model"
)

// A pod's hostPort may be implemented by rules of iptables, iptables-legacy or nftables, in any form, so this package
// does not parse them. Instead it injects a probe on lo that looks like the first packet of a connection, and
// rules/hostport-probe.nft records where DNAT would send it.

// Names of the sets and maps of rules/hostport-probe.nft and rules/hostports.nft.
const (
	hostPorts4, hostPorts6 = "hostports4", "hostports6"
	detoured4, detoured6   = "detoured4", "detoured6"
	nodePorts4, nodePorts6 = "nodeports4", "nodeports6"
	nodes4, nodes6         = "nodes4", "nodes6"
	strangers4, strangers6 = "strangers4", "strangers6"
)

// HostPorts sends a probe packet to each given address and port of this node. If another program's rules DNAT a probe,
// its port is a host port. HostPorts returns the host ports that were recently found, sorted, each with the DNAT target
// as its address. The result of a probe may appear only in the next call.
//
// The table must have the rules of hostport-probe.nft. The first call with probes must be made in a thread of the
// table's network namespace. HostPorts may run at the same time as the other methods.
func (t *Table) HostPorts(probes []model.Frontend) (found []model.Frontend, err error) {
	for _, probe := range probes {
		if err := t.hostPortProber.send(probe); err != nil {
			return nil, fmt.Errorf("look for a host port at %s: %w", netip.AddrPortFrom(probe.Addr, probe.Port), err)
		}
	}
	elements, err := t.ownedElements(hostPorts4, hostPorts6)
	for _, e := range elements {
		for proto, number := range protocols {
			if number == e.proto {
				found = append(found, model.Frontend{Addr: e.addr, Port: e.port, Proto: proto})
			}
		}
	}
	return model.Sorted(found, model.Frontend.Compare), err
}

// hostPortProber sends the probes for host ports. It keeps its packet socket open, because closing one takes
// milliseconds.
type hostPortProber struct {
	mu     sync.Mutex
	socket *os.File
}

func (p *hostPortProber) send(to model.Frontend) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.socket == nil {
		// with protocol 0 the socket receives nothing
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		p.socket = os.NewFile(uintptr(fd), "probes")
	}
	kind := uint16(unix.ETH_P_IPV6)
	if to.Addr.Is4() {
		kind = unix.ETH_P_IP
	}
	const loopback = 1
	return unix.Sendto(int(p.socket.Fd()), hostPortProbePacket(to), unix.MSG_DONTWAIT,
		&unix.SockaddrLinklayer{Ifindex: loopback, Protocol: kind<<8 | kind>>8, Halen: 6})
}

// hostPortProbePacket returns the probe packet for a host port. It has the unspecified source address and a TTL of 1, so that no
// kernel forwards it.
func hostPortProbePacket(to model.Frontend) []byte {
	unspecified, _ := netip.AddrFromSlice(make([]byte, to.Addr.BitLen()/8))
	return ippacket.New(unspecified, to.Addr, protocols[to.Proto], 1, firstTransportHeader(to))
}

// firstTransportHeader returns a transport header that conntrack accepts as the start of a connection. The source port equals
// the destination port, so that the rules can still read the probed port after DNAT.
func firstTransportHeader(to model.Frontend) []byte {
	segment := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, to.Port), to.Port)
	switch to.Proto {
	case model.SCTP: // an INIT chunk (RFC 9260, section 3.3.2)
		segment = append(segment, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 20, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1)
	case model.TCP: // a SYN
		segment = append(segment, 0, 0, 0, 0, 0, 0, 0, 0, 0x50, 0x02, 1, 0, 0, 0, 0, 0)
	case model.UDP:
		segment = append(segment, 0, 8, 0, 0)
	}
	return segment
}

// appendHostPortRedirects adds the elements that redirect connections for a service proxy frontend to its NodePort, so
// that a host port with the frontend's port number cannot capture them.
func appendHostPortRedirects(elements []setElement, s model.Shared) []setElement {
	for _, r := range s.HostPortRedirects {
		for _, pod := range r.HostPortPods {
			elements = append(elements, setElement{setName: byFamily(r.Addr, strangers4, strangers6), addr: r.Addr, backend: pod})
		}
		if r.NodePort == 0 {
			continue
		}
		port := frontendElement(r.Frontend, nodePorts4, nodePorts6)
		port.value = fmt.Sprint(sizePrefix, r.NodePort)
		node := addressElement(r.Addr, nodes4, nodes6)
		node.value = r.Node.String()
		elements = append(elements, frontendElement(r.Frontend, detoured4, detoured6), port, node)
	}
	return elements
}
