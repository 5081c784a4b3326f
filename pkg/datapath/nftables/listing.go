package nftables

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// Listing is the variable content of a table in nft's syntax, for tests.
type Listing struct {
	// Parts are the files of the directory rules that apply, without the extension.
	Parts []string
	// Elements has the elements of each non-empty set and map.
	Elements map[string][]string
	// Ranges has the rule of each chain with source ranges.
	Ranges map[string]string
}

// List returns the content of the table. A table without VIPs has no parts.
func (f *Fake) List() Listing {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.exists {
		return Listing{}
	}

	out := Listing{
		Parts: ruleFilesOf(f.state), Elements: map[string][]string{},
		Ranges: map[string]string{},
	}
	for _, e := range f.elements {
		out.Elements[e.setName] = append(out.Elements[e.setName], mainLayout.setsNamed(e.setName)[0].formatElement(e))
	}

	for chain, c := range sourceRangesOf(f.state) {
		family := "ip6"
		if c.ipv4 {
			family = "ip"
		}
		out.Ranges[chain] = fmt.Sprintf("%s saddr { %s } accept", family,
			strings.ReplaceAll(strings.Trim(fmt.Sprint(c.networks.Prefixes()), "[]"), " ", ", "))
	}
	return out
}

// HasPart reports whether the table has the rules of a file of the directory rules.
func (f *Fake) HasPart(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.exists && slices.Contains(ruleFilesOf(f.state), name)
}

// String returns one line with the parts, and one line for each set, map and source range chain.
func (l Listing) String() string {
	text := "parts: " + cmp.Or(strings.Join(l.Parts, ", "), "none") + "\n"
	for _, name := range slices.Sorted(maps.Keys(l.Elements)) {
		text += name + ": " + strings.Join(l.Elements[name], ", ") + "\n"
	}
	for _, name := range slices.Sorted(maps.Keys(l.Ranges)) {
		text += name + ": " + l.Ranges[name] + "\n"
	}
	return text
}

// The keywords that nft uses for address family and protocol numbers.
var (
	familyKeywords   = map[uint8]string{2: "ipv4", 10: "ipv6"}
	protocolKeywords = map[uint8]string{6: "tcp", 17: "udp", 132: "sctp"}
)

// formatElement returns an element as nft lists it.
func (o setInfo) formatElement(e setElement) string {
	var key []string
	for i, f := range o.keyTypes {
		switch {
		case o.hasSubnetKeys:
			key = append(key, e.network.String())
		case f == familyField:
			key = append(key, familyKeywords[e.proto])
		case f == protocolField:
			key = append(key, protocolKeywords[e.proto])
		case f == portField && e.extraPorts > 0:
			key = append(key, fmt.Sprintf("%d-%d", e.port, e.port+e.extraPorts))
		case f == portField:
			key = append(key, fmt.Sprint(e.port))
		case f == linkField:
			key = append(key, fmt.Sprintf("%q", nfnetlink.String(e.addr.AsSlice())))
		case f == markField:
			key = append(key, fmt.Sprintf("%#x", binary.NativeEndian.Uint32(e.addr.AsSlice())))
		case i > 0 && e.backendHostBits > 0:
			key = append(key, e.backendNetwork().String())
		case i > 0:
			key = append(key, e.backend.String())
		default:
			key = append(key, e.addr.String())
		}
	}

	value := strings.TrimPrefix(e.value, sizePrefix)
	if mark, err := strconv.ParseUint(value, 10, 32); err == nil && o.valueType == markField {
		value = fmt.Sprintf("%#x", mark)
	}
	return strings.TrimSuffix(strings.Join(key, " . ")+" : "+value, " : ")
}
