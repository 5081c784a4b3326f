package firewall

import (
	"bytes"
	"math/bits"
	"net/netip"
	"slices"

	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// Values of linux/netfilter.h, linux/netfilter/nf_conntrack_common.h and RFC 9293.
const (
	verdictDrop      = 0
	verdictAccept    = 1
	verdictUnknown   = 3 // the value of NF_QUEUE: the verdict cannot be predicted
	stateEstablished = 2
	stateNew         = 8
	stateUntracked   = 0x40
	xtUntracked      = 0x100 // stateUntracked in the iptables conntrack match
	statesOfNAT      = 0xc0  // the states SNAT and DNAT of the iptables conntrack match
	stateDNAT        = 0x80
	statusDNAT       = 0x20
	flagSYN          = 2
	flagACK          = 16
)

// packetByte is a byte of a packet or of a register. Its value may be unknown, like that of the client's port.
type packetByte struct {
	value         byte
	isKnown       bool
	isDestination bool // true if the byte is part of the frontend's address or port (in a reply, the backend's)
	clientMask    byte // the bits that come from the address of an unknown client
}

func knownBytes(destination bool, values ...byte) (out []packetByte) {
	for _, value := range values {
		out = append(out, packetByte{value: value, isKnown: true, isDestination: destination})
	}
	return out
}

// ruleEvaluator evaluates the expressions of one rule as the kernel would (net/netfilter/nf_tables_core.c).
type ruleEvaluator struct {
	*chainTraversal
	chain              chainID
	registers          [80]packetByte
	mismatch           bool // true if a condition of the rule does not match the packet
	matchUnknown       bool // true if it is unknown whether a condition matches
	matchedDestination bool // true if a condition has matched the destination address or port
	verdict            int32
	jumpTarget         string // the chain to which a jump or goto leads
}

// evaluateRule evaluates expressions until a condition is false.
func (r *ruleEvaluator) evaluateRule(rule []nfnetlink.Expression) {
	for _, e := range rule {
		r.evaluateExpression(e.Name, e.Data)
		if r.mismatch {
			return
		}
	}
}

func (r *ruleEvaluator) evaluateExpression(name string, data []byte) {
	number := func(kind uint16) uint64 { return nfnetlink.Number(data, kind) }
	value := func(kind uint16) []byte { return nfnetlink.Attribute(data, kind, unix.NFTA_DATA_VALUE) }

	switch name {
	case "counter", "log":
	case "notrack":
		r.mayBeUntracked = true
	case "nat", "redir", "tproxy":
		r.mayBeRedirected = true
		r.matchUnknown = true
	case "payload":
		header := r.packet.headerBytes(number(unix.NFTA_PAYLOAD_BASE))
		from := min(number(unix.NFTA_PAYLOAD_OFFSET), uint64(len(header)))
		size := number(unix.NFTA_PAYLOAD_LEN)
		r.storeRegister(number(unix.NFTA_PAYLOAD_DREG), append(header[from:], make([]packetByte, size)...)[:size])
	case "meta":
		r.storeRegister(number(unix.NFTA_META_DREG), knownBytes(false, r.packet.metaValue(number(unix.NFTA_META_KEY))...))
	case "ct":
		r.storeRegister(number(unix.NFTA_CT_DREG), knownBytes(false, r.packet.conntrackValue(number(unix.NFTA_CT_KEY))...))
	case "bitwise":
		mask, xor := value(unix.NFTA_BITWISE_MASK), value(unix.NFTA_BITWISE_XOR)
		result := slices.Clone(r.loadRegister(number(unix.NFTA_BITWISE_SREG), min(len(mask), len(xor))))
		for i := range result {
			result[i].value = result[i].value&mask[i] ^ xor[i]
			result[i].clientMask &= mask[i]
		}
		r.storeRegister(number(unix.NFTA_BITWISE_DREG), result)
	case "cmp":
		r.evaluateCmp(data)
	case "range":
		from, to := value(unix.NFTA_RANGE_FROM_DATA), value(unix.NFTA_RANGE_TO_DATA)
		r.applyCondition(number(unix.NFTA_RANGE_SREG), len(from), number(unix.NFTA_RANGE_OP) == unix.NFT_RANGE_NEQ,
			func(have []byte) bool { return bytes.Compare(have, from) >= 0 && bytes.Compare(have, to) <= 0 })
	case "lookup":
		r.evaluateLookup(data)
	case "match":
		r.matchIptables(nfnetlink.String(data, unix.NFTA_MATCH_NAME), uint32(number(unix.NFTA_MATCH_REV)),
			nfnetlink.Attribute(data, unix.NFTA_MATCH_INFO))
	case "immediate":
		r.setVerdict(nfnetlink.Attribute(data, unix.NFTA_IMMEDIATE_DATA))
		r.storeRegister(number(unix.NFTA_IMMEDIATE_DREG), nil)
	case "reject":
		r.verdict = verdictDrop
	case "target": // an iptables-nft target
		switch nfnetlink.String(data, unix.NFTA_TARGET_NAME) {
		case "CT", "NOTRACK":
			r.mayBeUntracked = true
		case "DNAT", "REDIRECT", "TPROXY":
			r.mayBeRedirected = true
		case "NFQUEUE":
			r.verdict = verdictUnknown
		case "REJECT":
			r.verdict = verdictDrop
		}
	case "queue":
		r.verdict = verdictUnknown
	default:
		r.matchUnknown = true
		r.registers = [80]packetByte{}
	}
}

// evaluateCmp evaluates a "cmp" expression.
func (r *ruleEvaluator) evaluateCmp(data []byte) {
	wanted := nfnetlink.Attribute(data, unix.NFTA_CMP_DATA, unix.NFTA_DATA_VALUE)
	op := nfnetlink.Number(data, unix.NFTA_CMP_OP)
	if op == unix.NFT_CMP_EQ && r.namesNoClient(nfnetlink.Number(data, unix.NFTA_CMP_SREG), wanted) {
		r.mismatch = true
		return
	}

	r.applyCondition(nfnetlink.Number(data, unix.NFTA_CMP_SREG), len(wanted), op == unix.NFT_CMP_NEQ, func(have []byte) bool {
		order := bytes.Compare(have, wanted)
		switch op {
		case unix.NFT_CMP_EQ, unix.NFT_CMP_NEQ: // applyCondition inverts the result for NFT_CMP_NEQ
			return order == 0
		case unix.NFT_CMP_LT:
			return order < 0
		case unix.NFT_CMP_LTE:
			return order <= 0
		case unix.NFT_CMP_GT:
			return order > 0
		case unix.NFT_CMP_GTE:
			return order >= 0
		}
		return false
	})
}

// namesNoClient reports whether a register has the leading bits of the client's address, and the value that it is compared
// with is a subnet without clients.
func (r *ruleEvaluator) namesNoClient(register uint64, wanted []byte) bool {
	length := 0
	for _, b := range r.loadRegister(register, len(wanted)) {
		length += bits.OnesCount8(b.clientMask)
	}
	if length == 0 || r.packet.NotFrom == nil {
		return false
	}

	padded := make([]byte, r.packet.To.Addr.BitLen()/8)
	copy(padded, wanted)
	addr, _ := netip.AddrFromSlice(padded) // it has the length of the VIP
	return r.packet.NotFrom(netip.PrefixFrom(addr, length))
}

// loadRegister returns the first size bytes of a register. For the verdict register, which holds no data, it returns unknown
// bytes.
func (r *ruleEvaluator) loadRegister(register uint64, size int) []packetByte {
	at := int(register) * 16
	if register >= unix.NFT_REG32_00 {
		at = 16 + int(register-unix.NFT_REG32_00)*4
	}
	if register == unix.NFT_REG_VERDICT || at+size > len(r.registers) {
		return make([]packetByte, size)
	}
	return r.registers[at : at+size]
}

// storeRegister writes a value to a register, padded to four bytes. An empty value marks the register's content as unknown.
func (r *ruleEvaluator) storeRegister(register uint64, value []packetByte) {
	if len(value) == 0 {
		clear(r.loadRegister(register, 16))
		return
	}
	value = append(value, knownBytes(false, make([]byte, -len(value)&3)...)...)
	copy(r.loadRegister(register, len(value)), value)
}

// applyCondition evaluates a condition by passing the first size bytes of a register to the function holds. It sets
// r.mismatch if the condition is false, and r.matchUnknown if any of the bytes is unknown.
func (r *ruleEvaluator) applyCondition(register uint64, size int, inverted bool, holds func([]byte) bool) {
	have := make([]byte, size)
	destination := false
	for i, c := range r.loadRegister(register, size) {
		have[i] = c.value
		destination = destination || c.isDestination
		if !c.isKnown {
			r.matchUnknown = true
			return
		}
	}
	r.mismatch = holds(have) == inverted
	if destination && !inverted {
		r.matchedDestination = true
	}
}

// setVerdict sets the rule's verdict and jump target if data contains a verdict.
func (r *ruleEvaluator) setVerdict(data []byte) {
	if verdict := nfnetlink.Attribute(data, unix.NFTA_DATA_VERDICT); verdict != nil {
		r.verdict = int32(nfnetlink.Number(verdict, unix.NFTA_VERDICT_CODE))
		r.jumpTarget = nfnetlink.String(verdict, unix.NFTA_VERDICT_CHAIN)
	}
}

// evaluateLookup evaluates a "lookup" expression by asking the kernel whether the set or map contains the register's value.
func (r *ruleEvaluator) evaluateLookup(data []byte) {
	set := nfnetlink.String(data, unix.NFTA_LOOKUP_SET)
	size := 0
	err := r.ruleset.conn.Query(unix.NFT_MSG_GETSET, r.chain.family, 0,
		func(answer []byte) { size = int(nfnetlink.Number(answer, unix.NFTA_SET_KEY_LEN)) },
		nfnetlink.StringAttr(unix.NFTA_SET_TABLE, r.chain.table), nfnetlink.StringAttr(unix.NFTA_SET_NAME, set))

	result := nfnetlink.Attribute(data, unix.NFTA_LOOKUP_DREG)
	if result != nil && nfnetlink.Number(result) == unix.NFT_REG_VERDICT {
		r.verdict = verdictUnknown // a verdict map: the verdict is unknown until the element has been read
	}

	inverted := nfnetlink.Number(data, unix.NFTA_LOOKUP_FLAGS)&unix.NFT_LOOKUP_F_INV != 0
	if err == nil {
		r.applyCondition(nfnetlink.Number(data, unix.NFTA_LOOKUP_SREG), size, inverted, func(key []byte) bool {
			var element []byte
			element, err = r.ruleset.conn.LookupElement(r.chain.family, r.chain.table, set, key)
			r.setVerdict(nfnetlink.Attribute(element, unix.NFTA_SET_ELEM_DATA))
			return element != nil
		})
	}

	r.storeRegister(nfnetlink.Number(result), nil)
	if err != nil {
		r.mismatch = false
		r.matchUnknown = true
	}
}

// matchIptables evaluates the most common matches of iptables.
func (r *ruleEvaluator) matchIptables(name string, revision uint32, data []byte) {
	state, flags := r.packet.stateAndFlags()
	// info is nil for an unknown match, which the default case handles
	info, _ := xt.Unmarshal(name, xt.TableFamily(r.packet.family()), revision, data)

	switch info := info.(type) {
	case *xt.Comment:
	case *xt.AddrTypeV1:
		testsOnlyDestination := info.Source == 0 && info.Flags == 0
		plain := testsOnlyDestination && r.packet.Out == "" && state != stateEstablished
		r.mismatch = plain && info.Dest&uint16(xt.AddrTypeLocal) == 0
		r.matchUnknown = r.matchUnknown || !plain
	case *xt.Tcp:
		r.matchPorts(info.SrcPorts, info.DstPorts, info.InvFlags&^xt.TcpInvFlags == 0 && info.Option == 0)
		hasFlags := flags&info.FlagsMask == info.FlagsCmp
		isInverted := info.InvFlags&xt.TcpInvFlags != 0
		r.mismatch = r.mismatch || hasFlags == isInverted
	case *xt.Udp:
		r.matchPorts(info.SrcPorts, info.DstPorts, info.InvFlags == 0)
	case *xt.ConntrackMtinfo3:
		if state == stateEstablished && info.StateMask&statesOfNAT != 0 && info.StateMask&state == 0 {
			r.matchUnknown = true
			return
		}

		if state == stateUntracked {
			state = xtUntracked
		}
		if r.packet.sentToRelay {
			state |= stateDNAT
		}

		r.mismatch = info.MatchFlags&uint16(xt.ConntrackState) != 0 &&
			(info.StateMask&state != 0) == (info.InvertFlags&uint16(xt.ConntrackState) != 0)
		r.matchUnknown = r.matchUnknown || info.MatchFlags&^uint16(xt.ConntrackState|xt.ConntrackStateAlias) != 0
	default:
		r.mismatch = name == "rt" // an "rt" match is false, because clients send no IPv6 routing header
		r.matchUnknown = true
	}
}

// matchPorts evaluates --sport and --dport of iptables. plain is false if the match has inversions or options.
func (r *ruleEvaluator) matchPorts(source, destination [2]uint16, plain bool) {
	if !plain {
		r.matchUnknown = true
		return
	}
	client, server := source, destination
	port := r.packet.To.Port
	if r.packet.AnswerOf.IsValid() {
		client, server = destination, source
		port = r.packet.AnswerOf.Port()
	}
	anyPort := [2]uint16{0, 0xffff}
	r.mismatch = port < server[0] || port > server[1]
	r.matchUnknown = r.matchUnknown || client != anyPort
	r.matchedDestination = r.matchedDestination || server != anyPort
}
