package handover

import (
	"encoding/binary"
	"net/netip"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/internal/ippacket"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/model"
)

// The form of a probe, which rules/handover.nft recognizes.
const (
	probePrefix = 0xfa7 << ProbeBits
	probeTTL    = 255
	// probePorts is the first source port that no probe has. Clients do not use such ports.
	probePorts = 256
	// firstProbePort is above 20, because IPVS never schedules a packet from the data port of FTP (ip_vs_schedule).
	firstProbePort = 21
	// laneDistance separates the ports of the lanes, so that old holders with nearby addresses share none.
	laneDistance = 14
)

// listTimeout limits the time for reading the conntrack table, which may have millions of entries. No probe is sent meanwhile.
const listTimeout = 2 * time.Second

// Host is the real Kernel. It acts on the namespace of the process.
type Host struct {
	*nftables.Table
	*ipvs.Kernel
	Sender *tickle.Sender
}

// probePort returns the source port of the probes for an old holder. It depends on the old holder, because IPVS
// remembers where a probe went.
func probePort(to model.Predecessor, lane int) uint16 {
	return uint16((int(to.Mark()>>1)+lane*laneDistance)%(probePorts-firstProbePort) + firstProbePort)
}

// Probe implements Kernel.
func (h Host) Probe(client model.PassedClient, to model.Predecessor, number uint32, lane int) error {
	mark := uint32(to.Mark())
	return h.Sender.Inject(ippacket.Segment{
		From: netip.AddrPortFrom(client.Addr, probePort(to, lane)), To: client.To,
		Seq: binary.BigEndian.Uint32(binary.NativeEndian.AppendUint32(nil, mark)), Ack: probePrefix | number,
		Flags: ippacket.ACK, Window: 1024, TTL: probeTTL,
	})
}

// AnsweredProbes implements Kernel.
func (h Host) AnsweredProbes() ([]uint32, error) {
	sequences, err := h.Table.AnsweredProbes()
	return model.Map(sequences, func(sequence uint32) uint32 { return sequence &^ probePrefix }), err
}

// Passed implements Kernel.
func (Host) Passed() (passed []model.Connection, err error) {
	_, err = nftables.EachEstablished(time.Now().Add(listTimeout), func(c model.Connection) {
		if isPassedForClient(c) {
			passed = append(passed, c)
		}
	})
	return passed, err
}

// ProlongPassed implements Kernel. It has no time limit, because a partial result would end handovers that are in use.
func (Host) ProlongPassed(timeout time.Duration) (map[netip.Addr]bool, error) {
	vips := map[netip.Addr]bool{}
	err := nftables.ProlongEstablished(func(c model.Connection) bool {
		if !isPassedForClient(c) {
			return false
		}
		vips[c.To.Addr()] = true
		return !c.Replied
	}, timeout)
	return vips, err
}

func isPassedForClient(c model.Connection) bool { return c.Passed && c.Client.Port() >= probePorts }
