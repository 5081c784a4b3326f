package nftables

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"
)

// Values of linux/netfilter.h, linux/netfilter/nf_conntrack_common.h and RFC 9293.
const (
	verdictDrop    = 0
	verdictAccept  = 1
	verdictUnknown = 3 // as NF_QUEUE: a program decides
	stateAnswered  = 2
	stateNew       = 8
	statesOfNAT    = 0xc0 // of iptables: SNAT and DNAT
	stateDNAT      = 0x80
	statusDNAT     = 0x20
	flagSYN        = 2
	flagACK        = 16
)

// cell is a byte of a packet or of a register.
type cell struct {
	value       byte
	known       bool
	destination bool // part of the address or the port of the frontend, or of the backend that answers
}

func cells(destination bool, values ...byte) (out []cell) {
	for _, value := range values {
		out = append(out, cell{value, true, destination})
	}
	return out
}

func (p Packet) family() byte {
	return map[bool]byte{true: unix.NFPROTO_IPV4, false: unix.NFPROTO_IPV6}[p.To.Addr.Is4()]
}

// stage returns the packet's state in conntrack, and its flags if it is TCP.
func (p Packet) stage() (state uint16, flags byte) {
	if p.AnswerOf.IsValid() {
		return stateAnswered, flagSYN | flagACK
	}
	return stateNew, flagSYN
}

// header returns the IP header or the transport header.
func (p Packet) header(base uint64) []cell {
	header, protocol := make([]cell, 40), protocols[p.To.Proto]
	from, to := cells(false, p.client.AsSlice()...), cells(true, p.To.Addr.AsSlice()...)
	port, portAt := p.To.Port, 2
	if p.AnswerOf.IsValid() {
		from, to, port, portAt = cells(true, p.AnswerOf.Addr().AsSlice()...), from, p.AnswerOf.Port(), 0
	}
	switch base {
	case unix.NFT_PAYLOAD_NETWORK_HEADER:
		next, source := 6, 8
		if p.To.Addr.Is4() {
			next, source = 9, 12
		}
		copy(header[next:], cells(false, protocol))
		copy(header[source:], from)
		copy(header[source+p.To.Addr.BitLen()/8:], to)
	case unix.NFT_PAYLOAD_TRANSPORT_HEADER:
		copy(header[portAt:], cells(true, byte(port>>8), byte(port)))
		if _, flags := p.stage(); protocol == unix.IPPROTO_TCP {
			copy(header[13:], cells(false, flags))
		}
	}
	return header
}

// meta returns the value of a key of the expression meta, or nil.
func (p Packet) meta(key uint64) []byte {
	switch {
	case key == unix.NFT_META_NFPROTO:
		return []byte{p.family()}
	case key == unix.NFT_META_L4PROTO:
		return []byte{protocols[p.To.Proto]}
	case key == unix.NFT_META_PKTTYPE:
		return []byte{unix.PACKET_HOST}
	case key == unix.NFT_META_IIF && p.Index != 0:
		return binary.NativeEndian.AppendUint32(nil, uint32(p.Index))
	case key == unix.NFT_META_IIFNAME && p.In != "":
		return append([]byte(p.In), make([]byte, unix.IFNAMSIZ)...)[:unix.IFNAMSIZ]
	case key == unix.NFT_META_OIFNAME && p.Out != "":
		return append([]byte(p.Out), make([]byte, unix.IFNAMSIZ)...)[:unix.IFNAMSIZ]
	}
	return nil
}

// tracked returns the value of a key of the expression ct, or nil.
func (p Packet) tracked(key uint64) []byte {
	switch state, _ := p.stage(); {
	case key == unix.NFT_CT_STATE:
		return binary.NativeEndian.AppendUint32(nil, uint32(state))
	case key == unix.NFT_CT_STATUS && p.relayed:
		return binary.NativeEndian.AppendUint32(nil, statusDNAT)
	case key == unix.NFT_CT_STATUS && state == stateNew:
		return make([]byte, 4)
	}
	return nil
}

// foreignRule evaluates the expressions of one rule of another program (net/netfilter/nf_tables_core.c).
type foreignRule struct {
	*walk
	chain     chainName
	registers [80]cell
	// A condition fails, may fail, or has matched the destination.
	fails, unsure, named bool
	verdict              int32
	target               string // of a jump
}

func (r *foreignRule) evaluate(_ uint16, expression []byte) {
	if r.fails {
		return
	}
	data := attribute(expression, unix.NFTA_EXPR_DATA)
	number := func(kind uint16) uint64 { return numberOf(attribute(data, kind)) }
	value := func(kind uint16) []byte { return attribute(data, kind, unix.NFTA_DATA_VALUE) }
	switch textOf(attribute(expression, unix.NFTA_EXPR_NAME)) {
	case "counter", "log", "notrack":
	case "payload":
		header := r.packet.header(number(unix.NFTA_PAYLOAD_BASE))
		from := min(number(unix.NFTA_PAYLOAD_OFFSET), uint64(len(header)))
		size := number(unix.NFTA_PAYLOAD_LEN)
		r.store(number(unix.NFTA_PAYLOAD_DREG), append(header[from:], make([]cell, size)...)[:size])
	case "meta":
		r.store(number(unix.NFTA_META_DREG), cells(false, r.packet.meta(number(unix.NFTA_META_KEY))...))
	case "ct":
		r.store(number(unix.NFTA_CT_DREG), cells(false, r.packet.tracked(number(unix.NFTA_CT_KEY))...))
	case "bitwise":
		mask, xor := value(unix.NFTA_BITWISE_MASK), value(unix.NFTA_BITWISE_XOR)
		result := slices.Clone(r.load(number(unix.NFTA_BITWISE_SREG), min(len(mask), len(xor))))
		for i := range result {
			result[i].value = result[i].value&mask[i] ^ xor[i]
		}
		r.store(number(unix.NFTA_BITWISE_DREG), result)
	case "cmp":
		wanted, op := value(unix.NFTA_CMP_DATA), number(unix.NFTA_CMP_OP)
		r.test(number(unix.NFTA_CMP_SREG), len(wanted), op == unix.NFT_CMP_NEQ, func(have []byte) bool {
			order := bytes.Compare(have, wanted)
			return map[uint64]bool{unix.NFT_CMP_EQ: order == 0, unix.NFT_CMP_NEQ: order == 0, unix.NFT_CMP_LT: order < 0,
				unix.NFT_CMP_LTE: order <= 0, unix.NFT_CMP_GT: order > 0, unix.NFT_CMP_GTE: order >= 0}[op]
		})
	case "range":
		from, to := value(unix.NFTA_RANGE_FROM_DATA), value(unix.NFTA_RANGE_TO_DATA)
		r.test(number(unix.NFTA_RANGE_SREG), len(from), number(unix.NFTA_RANGE_OP) == unix.NFT_RANGE_NEQ,
			func(have []byte) bool { return bytes.Compare(have, from) >= 0 && bytes.Compare(have, to) <= 0 })
	case "lookup":
		r.lookup(data)
	case "match":
		r.match(textOf(attribute(data, unix.NFTA_MATCH_NAME)), uint32(number(unix.NFTA_MATCH_REV)),
			attribute(data, unix.NFTA_MATCH_INFO))
	case "immediate":
		r.decide(attribute(data, unix.NFTA_IMMEDIATE_DATA))
		r.store(number(unix.NFTA_IMMEDIATE_DREG), nil)
	case "reject", "target":
		if name := textOf(attribute(data, unix.NFTA_TARGET_NAME)); name == "NFQUEUE" {
			r.verdict = verdictUnknown
		} else if name == "REJECT" || textOf(attribute(expression, unix.NFTA_EXPR_NAME)) == "reject" {
			r.verdict = verdictDrop
		}
	case "queue":
		r.verdict = verdictUnknown
	default:
		r.unsure, r.registers = true, [80]cell{}
	}
}

// load returns the first bytes of a register. Register 0 has the verdict, and no bytes.
func (r *foreignRule) load(register uint64, size int) []cell {
	at := int(register) * 16
	if register >= unix.NFT_REG32_00 {
		at = 16 + int(register-unix.NFT_REG32_00)*4
	}
	if register == unix.NFT_REG_VERDICT || at+size > len(r.registers) {
		return make([]cell, size)
	}
	return r.registers[at : at+size]
}

// store writes a value, padded to four bytes. Without a value the register is unknown.
func (r *foreignRule) store(register uint64, value []cell) {
	if len(value) == 0 {
		clear(r.load(register, 16))
		return
	}
	value = append(value, cells(false, make([]byte, -len(value)&3)...)...)
	copy(r.load(register, len(value)), value)
}

// test applies a condition to a register.
func (r *foreignRule) test(register uint64, size int, inverted bool, holds func([]byte) bool) {
	have, destination := make([]byte, size), false
	for i, c := range r.load(register, size) {
		have[i], destination = c.value, destination || c.destination
		if !c.known {
			r.unsure = true
			return
		}
	}
	r.fails, r.named = holds(have) == inverted, r.named || destination && !inverted
}

// decide takes the verdict from data, if it is one.
func (r *foreignRule) decide(data []byte) {
	if verdict := attribute(data, unix.NFTA_DATA_VERDICT); verdict != nil {
		r.verdict = int32(numberOf(attribute(verdict, unix.NFTA_VERDICT_CODE)))
		r.target = textOf(attribute(verdict, unix.NFTA_VERDICT_CHAIN))
	}
}

// lookup asks the kernel whether a set or a map has the value of a register.
func (r *foreignRule) lookup(data []byte) {
	set, size := textOf(attribute(data, unix.NFTA_LOOKUP_SET)), 0
	err := r.kernel.query(unix.NFT_MSG_GETSET, r.chain.family, 0,
		func(answer []byte) { size = int(numberOf(attribute(answer, unix.NFTA_SET_KEY_LEN))) },
		text{unix.NFTA_SET_TABLE, r.chain.table}, text{unix.NFTA_SET_NAME, set})
	result := attribute(data, unix.NFTA_LOOKUP_DREG)
	if result != nil && numberOf(result) == unix.NFT_REG_VERDICT {
		r.verdict = verdictUnknown // until the element is known
	}
	inverted := numberOf(attribute(data, unix.NFTA_LOOKUP_FLAGS))&unix.NFT_LOOKUP_F_INV != 0
	if err == nil {
		r.test(numberOf(attribute(data, unix.NFTA_LOOKUP_SREG)), size, inverted, func(key []byte) bool {
			var element []byte
			element, err = r.element(r.chain, set, key)
			r.decide(attribute(element, unix.NFTA_SET_ELEM_DATA))
			return element != nil
		})
	}
	r.store(numberOf(result), nil)
	if err != nil {
		r.fails, r.unsure = false, true
	}
}

// match evaluates the most common matches of iptables.
func (r *foreignRule) match(name string, revision uint32, data []byte) {
	state, flags := r.packet.stage()
	ports := func(client, server [2]uint16, plain bool) {
		port := r.packet.To.Port
		if state == stateAnswered {
			client, server, port = server, client, r.packet.AnswerOf.Port()
		}
		if !plain {
			r.unsure = true
			return
		}
		r.fails = port < server[0] || port > server[1]
		r.unsure = r.unsure || client != [2]uint16{0, 0xffff}
		r.named = r.named || server != [2]uint16{0, 0xffff}
	}
	info, _ := xt.Unmarshal(name, xt.TableFamily(r.packet.family()), revision, data) // nil is unknown
	switch info := info.(type) {
	case *xt.Comment:
	case *xt.AddrTypeV1:
		plain := info.Source == 0 && info.Flags == 0 && r.packet.Out == "" && state == stateNew
		r.fails, r.unsure = plain && info.Dest&uint16(xt.AddrTypeLocal) == 0, r.unsure || !plain
	case *xt.Tcp:
		ports(info.SrcPorts, info.DstPorts, info.InvFlags == 0 && info.Option == 0)
		r.fails = r.fails || info.InvFlags == 0 && flags&info.FlagsMask != info.FlagsCmp
	case *xt.Udp:
		ports(info.SrcPorts, info.DstPorts, info.InvFlags == 0)
	case *xt.ConntrackMtinfo3:
		if state == stateAnswered && info.StateMask&statesOfNAT != 0 && info.StateMask&state == 0 {
			r.unsure = true
			return
		}
		if r.packet.relayed {
			state |= stateDNAT
		}
		r.fails = info.MatchFlags&uint16(xt.ConntrackState) != 0 &&
			(info.StateMask&state != 0) == (info.InvertFlags&uint16(xt.ConntrackState) != 0)
		r.unsure = r.unsure || info.MatchFlags&^uint16(xt.ConntrackState|xt.ConntrackStateAlias) != 0
	default:
		r.fails, r.unsure = name == "rt", true // clients send no routing header
	}
}
