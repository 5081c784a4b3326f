package tunnelprobe

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/internal/ippacket"
	"github.com/fairlead/fairlead/pkg/model"
)

// The node at which an IPv6 datagram enters the cluster reassembles its fragments, and the datagram leaves the
// tunnel in one piece. IPVS sends no IPv6 packet that is larger than the MTU of the pod's link, unless it came in
// fragments. So the speaker captures such datagrams on the tunnel device, and sends them to its own node again, in
// fragments. pkg/datapath/nftables/rules/fragment.nft drops the original.

// fragmentData is the payload size of a fragment. With the IPv6 and fragment headers it is 1280 bytes, the minimum IPv6
// MTU.
const fragmentData = 1232

// fragmenter splits large IPv6 UDP datagrams from a tunnel into fragments. It runs only while this node has a backend
// that can receive such datagrams.
type fragmenter struct {
	prober    *Prober
	threshold int // payload length from which datagrams are fragmented
	ifIndex   int
	conn      *packet.Conn
	done      chan struct{}
	lastError string
}

// sync starts or stops the fragmenter as the node's pods need it.
func (s *fragmenter) sync(ctx context.Context) {
	from, pods := 0, 0
	for target := range s.prober.input.Load().localTargets(true) {
		if target.Proto != model.UDP {
			continue
		}
		mtu, _ := s.prober.config.Route(target.localBackend)
		if mtu > 0 && (from == 0 || fragmentThreshold(mtu) < from) {
			from = fragmentThreshold(mtu)
		}
		pods++
		// Checking the routes to a few pods is enough, because all pods of a node have the same MTU. The limit
		// frontendsPerRound only serves as a small number here.
		if pods == frontendsPerRound {
			break
		}
	}
	if from == 0 {
		s.stop()
		return
	}

	device, err := net.InterfaceByName("ip6tnl0")
	if err != nil {
		return
	}
	if from == s.threshold && device.Index == s.ifIndex {
		return
	}

	s.stop()
	err = s.start(device, from)
	if err != nil && err.Error() != s.lastError {
		s.lastError = err.Error()
		klog.FromContext(ctx).Error(err, "Cannot fragment large IPv6 datagrams from tunnels, will retry")
	}
}

// fragmentThreshold returns the IPv6 payload length from which a datagram is fragmented, for a pod link with the given
// MTU.
func fragmentThreshold(mtu int) int { return max(min(mtu, 9000)-ipv6Header+1, 1248) &^ 7 }

func (s *fragmenter) start(device *net.Interface, from int) error {
	filter, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: 6, Size: 1}, // the next header
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.IPPROTO_UDP, SkipTrue: 3},
		bpf.LoadAbsolute{Off: 4, Size: 2}, // the length of the payload
		bpf.JumpIf{Cond: bpf.JumpLessThan, Val: uint32(from), SkipTrue: 1},
		bpf.RetConstant{Val: 1 << 17},
		bpf.RetConstant{Val: 0},
	})
	if err != nil {
		return err
	}
	conn, err := packet.Listen(device, packet.Datagram, unix.ETH_P_IPV6, &packet.Config{Filter: filter})
	if err != nil {
		return err
	}

	ended := make(chan struct{})
	s.conn = conn
	s.threshold = from
	s.ifIndex = device.Index
	s.done = ended

	go func() {
		defer close(ended)
		buffer := make([]byte, 1<<17)
		for {
			size, _, err := conn.ReadFrom(buffer)
			switch {
			case err == nil:
				s.prober.resendInFragments(buffer[:size])
			case errors.Is(err, os.ErrDeadlineExceeded):
				return
			default: // the device is down
				time.Sleep(retryInterval)
			}
		}
	}()
	return nil
}

func (s *fragmenter) stop() {
	if s.conn != nil {
		_ = s.conn.SetReadDeadline(time.Now()) // fails only for a closed socket
		<-s.done
		_ = s.conn.Close()
	}
	s.conn = nil
	s.threshold = 0
}

// resendInFragments sends a datagram for a pod of this node through the tunnel again, in fragments.
func (pr *Prober) resendInFragments(datagram []byte) {
	if len(datagram) < ipv6Header+8 || datagram[7] == probeTTL {
		return
	}

	w := pr.input.Load()
	vip := w.VIPs.Find(netip.AddrFrom16([16]byte(datagram[24:])))
	port := be.Uint16(datagram[ipv6Header+2:])
	// Use another node's address as the outer source, because ip6tnl0 drops packets from a local address.
	other := slices.IndexFunc(w.TunnelPeers, func(addr netip.Addr) bool {
		return addr.Is6() && !slices.Contains(w.cluster.Addresses(pr.config.Node), addr)
	})
	if vip == nil || other < 0 || !w.endpoint(true).IsValid() {
		return
	}

	isTunneled := slices.ContainsFunc(vip.VirtualServices, func(s model.VirtualService) bool {
		return vip.ReceivesTunneled(s.Frontend) && s.ByAddress() == vip.LeaderOf(model.Frontend{Addr: vip.Addr, Port: port, Proto: model.UDP})
	})
	if !isTunneled {
		return
	}

	for _, fragment := range splitIntoFragments(datagram, rand.Uint32()) {
		// The error is ignored, because UDP applications must tolerate a lost datagram.
		_ = pr.config.Send(ippacket.Encapsulate(w.TunnelPeers[other], w.endpoint(true), probeTTL, fragment))
	}
}

// splitIntoFragments splits an IPv6 packet without extension headers (RFC 8200, section 4.5).
func splitIntoFragments(packet []byte, id uint32) (out [][]byte) {
	header, payload := packet[:ipv6Header], packet[ipv6Header:]
	for offset := 0; offset < len(payload); offset += fragmentData {
		data := payload[offset:min(offset+fragmentData, len(payload))]
		position := uint16(offset)
		if offset+len(data) < len(payload) {
			position |= 1 // more fragments follow
		}
		fragment := slices.Concat(header, be.AppendUint32(be.AppendUint16([]byte{header[6], 0}, position), id), data)
		fragment[6] = unix.IPPROTO_FRAGMENT
		be.PutUint16(fragment[4:], uint16(8+len(data)))
		out = append(out, fragment)
	}
	return out
}
