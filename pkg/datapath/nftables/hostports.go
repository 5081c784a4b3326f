package nftables

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/netip"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/checksum"
	"github.com/fairlead/fairlead/pkg/model"
)

// Host ports are rules of iptables, of iptables-legacy or of nftables, in any form. So the package reads none of
// them. It lets the first packet of a connection arrive on lo, and rules/hostport-probe.nft records where it would go.

// Names of the sets and maps of rules/hostport-probe.nft and rules/hostports.nft.
const (
	hostPorts4, hostPorts6 = "hostports4", "hostports6"
	detoured4, detoured6   = "detoured4", "detoured6"
	nodePorts4, nodePorts6 = "nodeports4", "nodeports6"
	nodes4, nodes6         = "nodes4", "nodes6"
	strangers4, strangers6 = "strangers4", "strangers6"
)

// HostPorts sends a probe to each of some ports of this node. It returns the ports that other programs have lately
// translated, sorted, each with the new destination as its address. A result may come only with the next call.
//
// Probes need a table with the part hostport-probe. The first call with probes must be in a thread of the
// namespace. HostPorts may run at the same time as the other methods.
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

// hostPortProber keeps its socket, because closing a packet socket takes milliseconds.
type hostPortProber struct {
	mu     sync.Mutex
	socket *os.File
}

func (p *hostPortProber) send(to model.Frontend) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.socket == nil {
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0) // receives nothing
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
	return unix.Sendto(int(p.socket.Fd()), probeFor(to), unix.MSG_DONTWAIT,
		&unix.SockaddrLinklayer{Ifindex: loopback, Protocol: kind<<8 | kind>>8, Halen: 6})
}

// probeFor returns a packet from the unspecified address with the TTL 1, so no kernel would forward it.
func probeFor(to model.Frontend) []byte {
	proto := protocols[to.Proto]
	addresses := append(make([]byte, to.Addr.BitLen()/8), to.Addr.AsSlice()...)
	payload := firstSegment(to, addresses)
	if to.Addr.Is6() {
		return slices.Concat([]byte{0x60, 0, 0, 0, 0, byte(len(payload)), proto, 1}, addresses, payload)
	}
	header := append([]byte{0x45, 0, 0, byte(20 + len(payload)), 0, 0, 0, 0, 1, proto, 0, 0}, addresses...)
	binary.BigEndian.PutUint16(header[10:], checksum.Of(header))
	return append(header, payload...)
}

// firstSegment returns what conntrack takes for the first packet of a connection. Both ports are the frontend's.
func firstSegment(to model.Frontend, addresses []byte) []byte {
	segment := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, to.Port), to.Port)
	checksumAt := 6
	switch to.Proto {
	case model.SCTP: // a chunk INIT (RFC 9260, section 3.3.2)
		segment = append(segment, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 20, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1, 0, 1, 0, 0, 0, 1)
		binary.LittleEndian.PutUint32(segment[8:], crc32.Checksum(segment, crc32.MakeTable(crc32.Castagnoli)))
		return segment
	case model.TCP: // a SYN
		segment = append(segment, 0, 0, 0, 0, 0, 0, 0, 0, 0x50, 0x02, 1, 0, 0, 0, 0, 0)
		checksumAt = 16
	case model.UDP:
		segment = append(segment, 0, 8, 0, 0)
	}
	pseudoHeader := append(slices.Clone(addresses), 0, protocols[to.Proto], 0, byte(len(segment)))
	binary.BigEndian.PutUint16(segment[checksumAt:], checksum.OfSegment(pseudoHeader, segment))
	return segment
}

// appendHostPortRedirects adds the elements that redirect connections of the service proxy to a NodePort, past a
// host port with the same number.
func appendHostPortRedirects(elements []element, s model.Shared) []element {
	for _, r := range s.HostPortRedirects {
		for _, pod := range r.HostPortPods {
			elements = append(elements, element{set: byFamily(r.Addr, strangers4, strangers6), addr: r.Addr, backend: pod})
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
