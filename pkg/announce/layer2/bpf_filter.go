package layer2

import (
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Offsets of fields in a frame: ARP for IPv4 on Ethernet (RFC 826), and a neighbor discovery message (RFC 4861,
// section 4) that directly follows the IPv6 header (RFC 8200, section 3).
const (
	atARPKind     = headerLen // hardware and protocol type
	atARPLengths  = headerLen + 4
	atARPOp       = headerLen + 6
	atARPSenderHW = headerLen + 8
	atARPSender   = headerLen + 14
	atARPTarget   = headerLen + 24
	arpLen        = headerLen + 28

	atNextHeader = headerLen + 6
	atHopLimit   = headerLen + 7
	atSource     = headerLen + 8
	atICMP       = headerLen + ipv6HeaderLen
	atTarget     = atICMP + 8
	ndpLen       = atTarget + 16

	solicitationType  = 135 // RFC 4861, section 4.3
	advertisementType = 136 // section 4.4
)

const (
	// otherHost is the type of packets for foreign MAC addresses (linux/if_packet.h,
	// PACKET_OTHERHOST). The kernel also uses this type for packets of VLANs without an interface
	// on this host (net/core/dev.c).
	otherHost = 3
	// maxNDPFrame is how much of a neighbor discovery message is read. Options have no fixed order, but a message has
	// few of them.
	maxNDPFrame = 512
)

// filterStep is one step of a socket filter. A frame is accepted or dropped if the condition is
// true, and goes on to the next step otherwise.
type filterStep struct {
	load      bpf.Instruction
	condition bpf.JumpTest
	value     uint32
	accept    bool
}

// arpFilter accepts ARP for IPv4 on Ethernet. It accepts requests as well as replies, because both reveal the sender's
// address.
var arpFilter = buildFilter(arpLen,
	filterStep{load: bpf.LoadExtension{Num: bpf.ExtType}, condition: bpf.JumpEqual, value: otherHost},
	filterStep{
		load: bpf.LoadAbsolute{Off: atARPKind, Size: 4}, condition: bpf.JumpNotEqual,
		value: unix.ARPHRD_ETHER<<16 | unix.ETH_P_IP,
	},
	filterStep{
		load: bpf.LoadAbsolute{Off: atARPLengths, Size: 2}, condition: bpf.JumpNotEqual,
		value: 6<<8 | 4,
	},
)

// ndpFilter accepts neighbor advertisements, and solicitations from the unspecified address. Other solicitations claim
// no address. The hop limit of 255 proves that no router forwarded the message (RFC 4861, section 7.1).
var ndpFilter = buildFilter(maxNDPFrame,
	filterStep{load: bpf.LoadExtension{Num: bpf.ExtType}, condition: bpf.JumpEqual, value: otherHost},
	filterStep{
		load: bpf.LoadAbsolute{Off: atNextHeader, Size: 1}, condition: bpf.JumpNotEqual, value: icmpv6,
	},
	filterStep{
		load: bpf.LoadAbsolute{Off: atHopLimit, Size: 1}, condition: bpf.JumpNotEqual, value: hopLimit,
	},
	filterStep{
		load: bpf.LoadAbsolute{Off: atICMP, Size: 1}, condition: bpf.JumpEqual,
		value:  advertisementType,
		accept: true,
	},
	filterStep{
		load: bpf.LoadAbsolute{Off: atICMP, Size: 1}, condition: bpf.JumpNotEqual,
		value: solicitationType,
	},
	filterStep{load: bpf.LoadAbsolute{Off: atSource, Size: 4}, condition: bpf.JumpNotEqual},
	filterStep{load: bpf.LoadAbsolute{Off: atSource + 4, Size: 4}, condition: bpf.JumpNotEqual},
	filterStep{load: bpf.LoadAbsolute{Off: atSource + 8, Size: 4}, condition: bpf.JumpNotEqual},
	filterStep{load: bpf.LoadAbsolute{Off: atSource + 12, Size: 4}, condition: bpf.JumpNotEqual},
)

// buildFilter returns a socket filter that passes on the first length bytes of a frame. A frame
// passes if a step accepts it or no step drops it.
func buildFilter(length uint32, steps ...filterStep) []bpf.Instruction {
	var program []bpf.Instruction
	for i, t := range steps {
		// skip is the distance to the end of the program, where one instruction accepts the frame and the next drops
		// it.
		skip := uint8(2 * (len(steps) - 1 - i))
		if !t.accept {
			skip++
		}
		program = append(program, t.load, bpf.JumpIf{Cond: t.condition, Val: t.value, SkipTrue: skip})
	}
	return append(program, bpf.RetConstant{Val: length}, bpf.RetConstant{Val: 0})
}
