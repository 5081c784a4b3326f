package nftables

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Packet is the first packet of a client's connection to a frontend, or the answer to it.
type Packet struct {
	To model.Frontend
	// ProxyProtocol is set if the packet goes to the relay. Chains after prerouting see the relay's port.
	ProxyProtocol model.ProxyProtocol
	// In is the interface on which the packet arrives, and Index its number. Both may be unknown.
	In    string
	Index int
	// Out is the interface to which the node forwards the packet. Empty: the VIP is local.
	Out string
	// AnswerOf makes the packet the answer of a backend, which the node forwards. Out may then be unknown.
	AnswerOf netip.AddrPort

	client  netip.Addr // invalid: any client
	relayed bool       // the port is the relay's by now
}

// Screening tells what the firewalls of other programs do with a Packet.
type Screening struct {
	// Chain drops the packets of the clients in Dropped. If there are none, Chain may drop them, by rules
	// of which this package cannot tell whether they match. It is zero if no chain does either.
	Chain   Dropper
	Dropped []netip.Addr
	// Selective says that the chain admits other clients to this frontend on purpose: by default, or by a
	// rule that names the address or the port.
	Selective bool
}

// Firewalls follows packets through the rules of other programs, without sending any. It reads each chain
// once, and does not know iptables-legacy and eBPF.
type Firewalls struct {
	kernel *kernel
	own    string // the name of Fairlead's table
	chains []filterChain
	rules  map[chainName][][]byte // the expressions of each rule
	err    error                  // the first of reading rules
}

type chainName struct {
	family      byte
	table, name string
}

// filterChain is a base chain of the type filter.
type filterChain struct {
	chainName
	hook     uint64
	priority int32
	drops    bool // the policy
}

var familyNames = map[byte]string{unix.NFPROTO_INET: "inet", unix.NFPROTO_IPV4: "ip", unix.NFPROTO_IPV6: "ip6"}

const (
	// ipvsPriority is where IPVS takes packets from the input hook. It takes answers from the forward hook at
	// the next priority (ip_vs_ops4).
	ipvsPriority = 99
	// natPriority is where all chains translate destinations (NF_IP_PRI_NAT_DST).
	natPriority = -100
	// maxJumps is NFT_JUMP_STACK_SIZE. maxRules bounds the work for a packet.
	maxJumps = 16
	maxRules = 100_000
)

// OpenFirewalls reads the chains of the calling thread's network namespace, except those of Fairlead's table.
func OpenFirewalls(own string) (*Firewalls, error) {
	k, err := openKernel("")
	if err != nil {
		return nil, err
	}
	f := &Firewalls{kernel: k, own: cmp.Or(own, DefaultTable), rules: map[chainName][][]byte{}}
	for _, family := range []byte{unix.NFPROTO_INET, unix.NFPROTO_IPV4, unix.NFPROTO_IPV6} {
		if err := k.query(unix.NFT_MSG_GETCHAIN, family, netlink.Dump, func(chain []byte) {
			name := chainName{family, textOf(attribute(chain, unix.NFTA_CHAIN_TABLE)),
				textOf(attribute(chain, unix.NFTA_CHAIN_NAME))}
			if hook := attribute(chain, unix.NFTA_CHAIN_HOOK); name.table != f.own &&
				textOf(attribute(chain, unix.NFTA_CHAIN_TYPE)) == "filter" {
				f.chains = append(f.chains, filterChain{name, numberOf(attribute(hook, unix.NFTA_HOOK_HOOKNUM)),
					int32(numberOf(attribute(hook, unix.NFTA_HOOK_PRIORITY))),
					isDrop(attribute(chain, unix.NFTA_CHAIN_POLICY))})
			}
		}); err != nil {
			k.close()
			return nil, fmt.Errorf("list the chains of nftables: %w", err)
		}
	}
	return f, nil
}

// Close closes the sockets.
func (f *Firewalls) Close() { f.kernel.close() }

// Screen follows the packets of some clients, and returns the chain that drops most of them.
func (f *Firewalls) Screen(packet Packet, clients []netip.Addr) (worst Screening, err error) {
	for _, chain := range f.chains {
		if !packet.passes(chain) {
			continue
		}
		packet := packet.at(chain)
		rules := f.read(chain.chainName)
		closed := chain.drops || len(rules) > 0 && refusesAll(rules[len(rules)-1])
		found := Screening{Chain: Dropper{Family: familyNames[chain.family], Table: chain.table, Chain: chain.name}}
		unsure := false
		for _, client := range clients {
			packet.client = client
			ends := f.ends(chain, packet)
			if ends == dropped {
				found.Dropped = append(found.Dropped, client)
			}
			unsure = unsure || ends&dropped != 0
		}
		if len(found.Dropped) > len(worst.Dropped) {
			packet.client = netip.Addr{}
			ends := f.ends(chain, packet)
			found.Selective = ends&acceptedByName != 0 || !closed && ends != dropped
			worst = found
		} else if unsure && worst.Chain == (Dropper{}) {
			worst = found
		}
	}
	return worst, f.err
}

// at returns the packet as a chain sees it.
func (p Packet) at(chain filterChain) Packet {
	if p.ProxyProtocol != 0 && (chain.hook != unix.NF_INET_PRE_ROUTING || chain.priority > natPriority) {
		p.To.Port, p.relayed = p.ProxyProtocol.RelayPort(), true
	}
	return p
}

// passes reports whether the packet meets a chain before IPVS or the relay.
func (p Packet) passes(chain filterChain) bool {
	if chain.family != unix.NFPROTO_INET && chain.family != p.family() {
		return false
	}
	if p.AnswerOf.IsValid() {
		return chain.hook == unix.NF_INET_FORWARD && chain.priority <= ipvsPriority
	}
	return chain.hook == unix.NF_INET_PRE_ROUTING || p.Out != "" && chain.hook == unix.NF_INET_FORWARD ||
		p.Out == "" && chain.hook == unix.NF_INET_LOCAL_IN && (chain.priority < ipvsPriority || p.ProxyProtocol != 0)
}

// fates is the set of the ends that a packet may have in a chain.
type fates uint8

const (
	dropped fates = 1 << iota
	accepted
	acceptedByName // behind a rule that names the packet's destination
	returned
)

func (f *Firewalls) ends(chain filterChain, packet Packet) fates {
	ends := (&walk{Firewalls: f, packet: packet}).through(chain.chainName, false, 0)
	switch {
	case ends&returned == 0:
		return ends
	case chain.drops:
		return ends&^returned | dropped
	}
	return ends&^returned | accepted
}

func (f *Firewalls) read(chain chainName) [][]byte {
	rules, known := f.rules[chain]
	if known {
		return rules
	}
	if err := f.kernel.query(unix.NFT_MSG_GETRULE, chain.family, netlink.Dump, func(rule []byte) {
		rules = append(rules, slices.Clone(attribute(rule, unix.NFTA_RULE_EXPRESSIONS)))
	}, text{unix.NFTA_RULE_TABLE, chain.table}, text{unix.NFTA_RULE_CHAIN, chain.name}); err != nil {
		f.err = cmp.Or(f.err, fmt.Errorf("list chain %s of table %s of nftables: %w", chain.name, chain.table, err))
	}
	f.rules[chain] = rules
	return rules
}

// walk is the way of one packet through a base chain.
type walk struct {
	*Firewalls
	packet Packet
	steps  int
}

// through follows the packet through a chain. If a rule may match or not, it follows both ways. named says
// that a rule on the way here named the packet's destination.
func (w *walk) through(chain chainName, named bool, depth int) (ends fates) {
	for _, expressions := range w.read(chain) {
		w.steps++
		if w.steps > maxRules || depth > maxJumps {
			return dropped | accepted
		}
		r := &foreignRule{walk: w, chain: chain, named: named, verdict: unix.NFT_CONTINUE}
		eachAttribute(expressions, r.evaluate)
		if r.fails {
			continue
		}
		next := chainName{chain.family, chain.table, r.target}
		switch r.verdict {
		case unix.NFT_CONTINUE, unix.NFT_BREAK:
			continue
		case unix.NFT_RETURN:
			ends |= returned
		case unix.NFT_GOTO:
			ends |= w.through(next, r.named, depth+1)
		case unix.NFT_JUMP:
			inner := w.through(next, r.named, depth+1)
			ends, r.unsure = ends|inner&^returned, r.unsure || inner&returned != 0
		case verdictDrop:
			ends |= dropped
		case verdictAccept:
			ends |= map[bool]fates{false: accepted, true: acceptedByName}[r.named]
		default:
			ends |= dropped | accepted
		}
		if !r.unsure {
			return ends
		}
	}
	return ends | returned
}

// element returns the attributes of the element of a set that matches a key, or nil.
func (w *walk) element(chain chainName, set string, key []byte) (found []byte, err error) {
	e := netlink.NewAttributeEncoder()
	e.String(unix.NFTA_SET_ELEM_LIST_TABLE, chain.table)
	e.String(unix.NFTA_SET_ELEM_LIST_SET, set)
	nest(e, unix.NFTA_SET_ELEM_LIST_ELEMENTS, func(e *netlink.AttributeEncoder) {
		nest(e, unix.NFTA_LIST_ELEM, entry{key: key}.encode)
	})
	attributes, err := e.Encode()
	if err != nil {
		return nil, err
	}
	err = w.kernel.ask(unix.NFT_MSG_GETSETELEM, chain.family, 0, func(answer []byte) {
		found = attribute(answer, unix.NFTA_SET_ELEM_LIST_ELEMENTS, unix.NFTA_LIST_ELEM)
	}, attributes)
	if errors.Is(err, unix.ENOENT) {
		return nil, nil
	}
	return found, err
}

// Opens reports whether the table lets clients through to a frontend. Any goroutine may call it.
func (t *Table) Opens(frontend model.Frontend) (bool, error) {
	set := map[bool]string{true: "services4", false: "services6"}[frontend.Addr.Is4()]
	open, err := t.kernel.contains(set,
		element{addr: frontend.Addr, proto: protocols[frontend.Proto], port: frontend.Port}.key())
	return open, t.failed("read", err)
}
