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

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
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

// layout is the fixed, compiled structure of a table: its sets, chains and rules, without set elements and source
// ranges.
type layout struct {
	comment string
	// version is a hash of the .nft files, and is part of every rule's comment. Outdated rules are detected by this
	// comment, because the kernel lists rules in a form that cannot be compared with the compiled messages.
	version  string
	sets     []message // the sets of all parts, which always exist, because an unused set costs nothing
	setInfos []setInfo
	parts    []*part
	// intervalSets are the sets whose keys are concatenations with intervals.
	intervalSets map[string]bool
	// readOnly is true if the rules that modify packet headers are disabled (see user_namespace.go).
	readOnly bool
}

// part is one .nft file in the directory rules: a group of rules that are added and removed together. Parts may share
// chains, but each has at least one chain of its own, by which the method recognize detects that the kernel has the
// part.
type part struct {
	name          string
	chainMessages []message // its chains
	messages      []message // its rules, and their anonymous sets
	chains        []string
	rules         map[string][]string // the comments of each chain's rules
}

// message is a netlink request that nft compiled. kind is from nf_tables_msg_types in linux/netfilter/nf_tables.h.
type message struct {
	kind       uint16
	attributes []byte
	noop       bool // if true, a rule that does nothing is written instead of this one (see withoutWrites)
}

// readLayout parses a .compiled file, which the command in rules/compile generates. It does not report errors, because
// a test checks that the file is complete.
func readLayout(compiled, comment string) *layout {
	l := &layout{comment: comment, intervalSets: map[string]bool{}}
	for line := range strings.Lines(compiled) {
		first, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch first {
		case "source":
			l.version = rest[:8]
		case "part":
			l.parts = append(l.parts, &part{name: rest, rules: map[string][]string{}})
		default:
			if kind, err := strconv.ParseUint(first, 10, 8); err == nil {
				attributes, _ := hex.DecodeString(rest)
				l.add(message{kind: uint16(kind), attributes: attributes})
			}
		}
	}
	return l
}

// add adds a message to the last part.
func (l *layout) add(m message) {
	p := l.parts[len(l.parts)-1]
	switch m.kind {
	case unix.NFT_MSG_NEWSET:
		if flags := nfnetlink.Number(m.attributes, unix.NFTA_SET_FLAGS); flags&unix.NFT_SET_ANONYMOUS == 0 {
			l.sets = append(l.sets, m)
			if o := parseSetInfo(m.attributes, flags); o.name != savedSet {
				l.setInfos = append(l.setInfos, o)
				l.intervalSets[o.name] = flags&setConcat != 0
			}
			return
		}
	case unix.NFT_MSG_NEWCHAIN:
		p.chains = append(p.chains, nfnetlink.String(m.attributes, unix.NFTA_CHAIN_NAME))
		p.chainMessages = append(p.chainMessages, m)
		return
	case unix.NFT_MSG_NEWRULE:
		chain := nfnetlink.String(m.attributes, unix.NFTA_RULE_CHAIN)
		p.rules[chain] = append(p.rules[chain], l.versionedComment(commentOf(m.attributes)))
	}
	p.messages = append(p.messages, m)
}

// versionedComment returns the comment of a rule in the kernel, such as "open ports (rules d2844441)".
func (l *layout) versionedComment(purpose string) string {
	return fmt.Sprintf("%s (rules %s)", purpose, l.version)
}

// setsNamed returns the sets and maps with the given names.
func (l *layout) setsNamed(names ...string) []setInfo {
	return slices.DeleteFunc(slices.Clone(l.setInfos), func(o setInfo) bool { return !slices.Contains(names, o.name) })
}

// partsIn returns the parts that are in one of the lists, in the order of the layout.
func (l *layout) partsIn(lists ...[]string) []*part {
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

// rulesOf returns, by chain, the comments of the rules that a table with the given parts has.
func rulesOf(parts []*part) map[string][]string {
	rules := map[string][]string{}
	for _, p := range parts {
		for chain, comments := range p.rules {
			rules[chain] = append(rules[chain], comments...)
		}
	}
	return rules
}

// recognize works out from the rule comments in the kernel which parts and source range chains the table has. intact is
// false if a rule is missing, was added by another program, or is in the wrong place.
func (l *layout) recognize(rules map[string][]string) (have content, intact bool) {
	for i, p := range l.parts {
		own := except(p.chains, chainsOf(slices.Concat(l.parts[:i], l.parts[i+1:])))
		if slices.ContainsFunc(own, func(chain string) bool { return len(rules[chain]) > 0 }) {
			have.parts = append(have.parts, p.name)
		}
	}
	have.ranges = map[string]sourceRanges{}
	expected := rulesOf(l.partsIn(have.parts))
	for chain := range rules {
		if strings.HasPrefix(chain, rangesPrefix) {
			have.ranges[chain] = sourceRanges{}
			expected[chain] = []string{l.versionedComment(rangesComment)}
		}
	}
	return have, maps.EqualFunc(rules, expected, slices.Equal)
}

// setInfo is a set or a map.
type setInfo struct {
	name     string
	fields   []field // the types of the key's fields
	values   field   // the type of the values, if this is a map
	networks bool    // true if the keys are subnets
	timed    bool    // true if the kernel removes the elements after some time
}

// field is a data type of nft (include/datatype.h, enum datatypes). The type of a concatenated key packs the types of
// its fields into six bits each.
type field uint32

const (
	familyField   field = 2
	numberField   field = 4 // a plain integer, which nft also uses for an address at a raw packet offset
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
	if f == familyField { // not padded, because it is never part of a concatenation
		return 1
	}
	return 4
}

func parseSetInfo(attributes []byte, flags uint64) setInfo {
	o := setInfo{
		name:     nfnetlink.String(attributes, unix.NFTA_SET_NAME),
		values:   field(nfnetlink.Number(attributes, unix.NFTA_SET_DATA_TYPE)),
		networks: flags&unix.NFT_SET_INTERVAL != 0 && flags&setConcat == 0, timed: flags&unix.NFT_SET_TIMEOUT != 0,
	}
	for key := nfnetlink.Number(attributes, unix.NFTA_SET_KEY_TYPE); key != 0; key >>= 6 {
		o.fields = slices.Insert(o.fields, 0, field(key&0x3f))
	}
	if o.fields[0] == numberField && nfnetlink.Number(attributes, unix.NFTA_SET_KEY_LEN) == 16 {
		o.fields[0] = ipv6Field
	}
	return o
}
