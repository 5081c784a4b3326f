package nftables

import (
	_ "embed"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

//go:generate go -C rules run ./compile

var (
	//go:embed rules/fairlead.compiled
	mainCompiled string
	//go:embed rules/outside.compiled
	outsideCompiled string

	mainLayout    = readLayout(mainCompiled, "the VIPs that Fairlead owns on this host")
	outsideLayout = readLayout(outsideCompiled, "Fairlead's isolated datapath: the part on this host")
)

// layout is what a table has apart from elements and source ranges.
type layout struct {
	comment string
	// version is a hash of the text. The comment of every rule contains the version. The kernel lists
	// rules in a form of its own, so a comparison with the messages here is impossible.
	version string
	sets    []message // of all parts: a set without rules costs nothing
	objects []object
	parts   []*part
	// readOnly says that no rule writes into a header.
	readOnly bool
}

// part is a group of rules that come and go together. Parts may share a chain, but each has one of its own.
type part struct {
	name     string
	declared []message // its chains
	messages []message // its rules, and their anonymous sets
	chains   []string
	rules    map[string][]string // the comments of each chain's rules
}

// message is a request of nft (linux/netfilter/nf_tables.h, nf_tables_msg_types).
type message struct {
	kind       uint16
	attributes []byte
	idle       bool // a rule that does nothing: see withoutWrites
}

// readLayout reads a file of the command compile. A test checks that the file is complete.
func readLayout(compiled, comment string) *layout {
	l := &layout{comment: comment}
	for line := range strings.Lines(compiled) {
		first, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if first == "source" {
			l.version = rest[:8]
		} else if first == "part" {
			l.parts = append(l.parts, &part{name: rest, rules: map[string][]string{}})
		} else if kind, err := strconv.ParseUint(first, 10, 8); err == nil {
			attributes, _ := hex.DecodeString(rest)
			l.add(message{kind: uint16(kind), attributes: attributes})
		}
	}
	return l
}

// add adds a message to the last part.
func (l *layout) add(m message) {
	p := l.parts[len(l.parts)-1]
	switch m.kind {
	case unix.NFT_MSG_NEWSET:
		if flags := numberOf(attribute(m.attributes, unix.NFTA_SET_FLAGS)); flags&unix.NFT_SET_ANONYMOUS == 0 {
			l.sets = append(l.sets, m)
			if o := objectOf(m.attributes, flags); o.name != savedSet {
				l.objects = append(l.objects, o)
			}
			return
		}
	case unix.NFT_MSG_NEWCHAIN:
		p.chains = append(p.chains, textOf(attribute(m.attributes, unix.NFTA_CHAIN_NAME)))
		p.declared = append(p.declared, m)
		return
	case unix.NFT_MSG_NEWRULE:
		chain := textOf(attribute(m.attributes, unix.NFTA_RULE_CHAIN))
		p.rules[chain] = append(p.rules[chain], l.stamp(commentOf(m.attributes)))
	}
	p.messages = append(p.messages, m)
}

// stamp returns the comment of a rule in the kernel.
func (l *layout) stamp(purpose string) string {
	return fmt.Sprintf("%s (rules %s)", purpose, l.version)
}

// named returns some sets and maps.
func (l *layout) named(names ...string) []object {
	return slices.DeleteFunc(slices.Clone(l.objects), func(o object) bool { return !slices.Contains(names, o.name) })
}

// among returns the parts that are in one of the lists, in the order of the layout.
func (l *layout) among(lists ...[]string) []*part {
	names := slices.Concat(lists...)
	return slices.DeleteFunc(slices.Clone(l.parts), func(p *part) bool { return !slices.Contains(names, p.name) })
}

// chainsOf returns the chains of some parts, each once.
func chainsOf(parts []*part) (chains []string) {
	for _, p := range parts {
		chains = append(chains, except(p.chains, chains)...)
	}
	return chains
}

// rulesOf returns the comments of each chain's rules in a table with some parts.
func rulesOf(parts []*part) map[string][]string {
	rules := map[string][]string{}
	for _, p := range parts {
		for chain, comments := range p.rules {
			rules[chain] = append(rules[chain], comments...)
		}
	}
	return rules
}

// recognize returns the parts and source ranges to which the rules of a table belong. intact is false
// if a rule is missing, foreign, or in the wrong place.
func (l *layout) recognize(rules map[string][]string) (have content, intact bool) {
	for i, p := range l.parts {
		own := except(p.chains, chainsOf(slices.Concat(l.parts[:i], l.parts[i+1:])))
		if slices.ContainsFunc(own, func(chain string) bool { return len(rules[chain]) > 0 }) {
			have.parts = append(have.parts, p.name)
		}
	}
	have.ranges = map[string]clients{}
	expected := rulesOf(l.among(have.parts))
	for chain := range rules {
		if strings.HasPrefix(chain, rangesPrefix) {
			have.ranges[chain], expected[chain] = clients{}, []string{l.stamp(rangesPurpose)}
		}
	}
	return have, maps.EqualFunc(rules, expected, slices.Equal)
}

// object is a set or a map.
type object struct {
	name     string
	fields   []field // of the key
	values   field   // of a map
	networks bool    // the keys are networks
	timed    bool    // the kernel removes the elements after some time
}

// field is a type of nft (include/datatype.h, enum datatypes). The type of a concatenation has six bits
// for each field.
type field uint32

const (
	familyField   field = 2
	numberField   field = 4 // an address that nft knows only by its place in a packet
	ipv4Field     field = 7
	ipv6Field     field = 8
	protocolField field = 12
	portField     field = 13
	markField     field = 19
	linkField     field = 41
	verdictField  field = unix.NFT_DATA_VERDICT
)

// size returns the length of a field in bytes, with padding.
func (f field) size() int {
	if f == ipv6Field || f == linkField {
		return 16
	}
	if f == familyField { // never in a concatenation
		return 1
	}
	return 4
}

func objectOf(attributes []byte, flags uint64) object {
	o := object{
		name:     textOf(attribute(attributes, unix.NFTA_SET_NAME)),
		values:   field(numberOf(attribute(attributes, unix.NFTA_SET_DATA_TYPE))),
		networks: flags&unix.NFT_SET_INTERVAL != 0, timed: flags&unix.NFT_SET_TIMEOUT != 0,
	}
	for key := numberOf(attribute(attributes, unix.NFTA_SET_KEY_TYPE)); key != 0; key >>= 6 {
		o.fields = slices.Insert(o.fields, 0, field(key&0x3f))
	}
	if o.fields[0] == numberField && numberOf(attribute(attributes, unix.NFTA_SET_KEY_LEN)) == 16 {
		o.fields[0] = ipv6Field
	}
	return o
}
