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

// tableLayout is the fixed, compiled structure of a table: its sets, chains and rules, without set elements and source
// ranges.
type tableLayout struct {
	comment string
	// version is a hash of the .nft files, and is part of every rule's comment. Outdated rules are detected by this
	// comment, because the kernel lists rules in a form that cannot be compared with the compiled messages.
	version     string
	setMessages []compiledMessage // the sets of all parts, which always exist, because an unused set costs nothing
	setInfos    []setInfo
	ruleFiles   []*ruleFile
	// intervalSets are the sets whose keys are concatenations with intervals.
	intervalSets map[string]bool
	// noHeaderWrites is true if the rules that modify packet headers are disabled (see user_namespace.go).
	noHeaderWrites bool
}

// ruleFile is one .nft file in the directory rules: a group of rules that are added and removed together. Parts may share
// chains, but each has at least one chain of its own, by which identifyContent detects that the kernel has the
// part.
type ruleFile struct {
	name          string
	chainMessages []compiledMessage // its chains
	ruleMessages  []compiledMessage // its rules, and their anonymous sets
	chains        []string
	ruleComments  map[string][]string // the comments of each chain's rules
}

// compiledMessage is a netlink request that nft compiled. kind is from nf_tables_msg_types in linux/netfilter/nf_tables.h.
type compiledMessage struct {
	kind            uint16
	attributes      []byte
	replaceWithNoop bool // if true, a rule that does nothing is written instead of this one (see withoutHeaderWrites)
}

// readLayout parses a .compiled file, which the command in rules/compile generates. It does not report errors, because
// a test checks that the file is complete.
func readLayout(compiled, comment string) *tableLayout {
	l := &tableLayout{comment: comment, intervalSets: map[string]bool{}}
	for line := range strings.Lines(compiled) {
		first, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch first {
		case "source":
			l.version = rest[:8]
		case "part":
			l.ruleFiles = append(l.ruleFiles, &ruleFile{name: rest, ruleComments: map[string][]string{}})
		default:
			if kind, err := strconv.ParseUint(first, 10, 8); err == nil {
				attributes, _ := hex.DecodeString(rest)
				l.add(compiledMessage{kind: uint16(kind), attributes: attributes})
			}
		}
	}
	return l
}

// add adds a message to the last part.
func (l *tableLayout) add(m compiledMessage) {
	p := l.ruleFiles[len(l.ruleFiles)-1]
	switch m.kind {
	case unix.NFT_MSG_NEWSET:
		if flags := nfnetlink.Number(m.attributes, unix.NFTA_SET_FLAGS); flags&unix.NFT_SET_ANONYMOUS == 0 {
			l.setMessages = append(l.setMessages, m)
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
		p.ruleComments[chain] = append(p.ruleComments[chain], l.versionedComment(commentOf(m.attributes)))
	}

	p.ruleMessages = append(p.ruleMessages, m)
}

// versionedComment returns the comment of a rule in the kernel, such as "open ports (rules d2844441)".
func (l *tableLayout) versionedComment(purpose string) string {
	return fmt.Sprintf("%s (rules %s)", purpose, l.version)
}

// setsNamed returns the sets and maps with the given names.
func (l *tableLayout) setsNamed(names ...string) []setInfo {
	return slices.DeleteFunc(slices.Clone(l.setInfos), func(o setInfo) bool { return !slices.Contains(names, o.name) })
}

// ruleFilesIn returns the parts that are in one of the lists, in the order of the layout.
func (l *tableLayout) ruleFilesIn(lists ...[]string) []*ruleFile {
	names := slices.Concat(lists...)
	return slices.DeleteFunc(slices.Clone(l.ruleFiles), func(p *ruleFile) bool { return !slices.Contains(names, p.name) })
}

// chainsOf returns the chains of some parts, each once.
func chainsOf(parts []*ruleFile) (chains []string) {
	for _, p := range parts {
		chains = append(chains, withoutNames(p.chains, chains)...)
	}
	return chains
}

// ruleCommentsOf returns, by chain, the comments of the rules that a table with the given parts has.
func ruleCommentsOf(parts []*ruleFile) map[string][]string {
	rules := map[string][]string{}
	for _, p := range parts {
		for chain, comments := range p.ruleComments {
			rules[chain] = append(rules[chain], comments...)
		}
	}
	return rules
}

// identifyContent works out from the rule comments in the kernel which parts and source range chains the table has. intact is
// false if a rule is missing, was added by another program, or is in the wrong place.
func (l *tableLayout) identifyContent(rules map[string][]string) (have tableContent, intact bool) {
	for i, p := range l.ruleFiles {
		own := withoutNames(p.chains, chainsOf(slices.Concat(l.ruleFiles[:i], l.ruleFiles[i+1:])))
		if slices.ContainsFunc(own, func(chain string) bool { return len(rules[chain]) > 0 }) {
			have.ruleFiles = append(have.ruleFiles, p.name)
		}
	}
	have.sourceRanges = map[string]sourceRanges{}
	expected := ruleCommentsOf(l.ruleFilesIn(have.ruleFiles))
	for chain := range rules {
		if strings.HasPrefix(chain, rangesPrefix) {
			have.sourceRanges[chain] = sourceRanges{}
			expected[chain] = []string{l.versionedComment(rangesComment)}
		}
	}
	return have, maps.EqualFunc(rules, expected, slices.Equal)
}

// setInfo is a set or a map.
type setInfo struct {
	name          string
	keyTypes      []dataType // the types of the key's fields
	valueType     dataType   // the type of the values, if this is a map
	hasSubnetKeys bool       // true if the keys are subnets
	isTransient   bool       // true if rules or events add the elements, and the kernel removes them after the set's timeout
}

// dataType is a data type of nft (include/datatype.h, enum datatypes). The type of a concatenated key packs the types of
// its fields into six bits each.
type dataType uint32

const (
	familyField   dataType = 2
	numberField   dataType = 4 // a plain integer, which nft also uses for an address at a raw packet offset
	ipv4Field     dataType = 7
	ipv6Field     dataType = 8
	protocolField dataType = 12
	portField     dataType = 13
	markField     dataType = 19
	linkField     dataType = 41
	verdictField  dataType = unix.NFT_DATA_VERDICT
)

// paddedSize returns the length of a field in bytes, with padding.
func (f dataType) paddedSize() int {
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
		name:          nfnetlink.String(attributes, unix.NFTA_SET_NAME),
		valueType:     dataType(nfnetlink.Number(attributes, unix.NFTA_SET_DATA_TYPE)),
		hasSubnetKeys: flags&unix.NFT_SET_INTERVAL != 0 && flags&setConcat == 0,
		isTransient:   flags&unix.NFT_SET_EVAL != 0 || nfnetlink.Number(attributes, unix.NFTA_SET_TIMEOUT) != 0,
	}
	for key := nfnetlink.Number(attributes, unix.NFTA_SET_KEY_TYPE); key != 0; key >>= 6 {
		o.keyTypes = slices.Insert(o.keyTypes, 0, dataType(key&0x3f))
	}
	if o.keyTypes[0] == numberField && nfnetlink.Number(attributes, unix.NFTA_SET_KEY_LEN) == 16 {
		o.keyTypes[0] = ipv6Field
	}
	return o
}
