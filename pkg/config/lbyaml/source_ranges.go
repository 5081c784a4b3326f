package lbyaml

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// WithSourceRangesOf returns a copy of f with the valid source ranges of a rejected file, so that no error keeps a
// client allowed that the file has removed. A list without a valid entry allows no client. A frontend keeps its ranges if
// the rejected file has none for it. The result is nil if no frontend changes.
func (f *HostFile) WithSourceRangesOf(rejected []byte) *HostFile {
	requested := requestedSourceRanges(rejected)
	out, changed := *f, false
	out.VIPs = nil

	for _, vip := range f.VIPs {
		vip = vip.DeepCopy()
		out.VIPs = append(out.VIPs, vip)
		addr, _ := netip.ParseAddr(vip.Spec.Address) // the file was valid
		for i, frontend := range vip.Spec.Frontends {
			entries := requested[frontendKey{addr, strconv.Itoa(int(frontend.Port)), string(frontend.Protocol)}]
			if len(entries) == 0 {
				continue
			}

			ranges := slices.DeleteFunc(entries, func(text string) bool { return !isSourceRangeFor(addr, text) })
			if len(ranges) == 0 {
				ranges = viprequest.Closed(v1alpha1.Frontend{}, viprequest.FamilyOf(addr)).SourceRanges
			}
			changed = changed || !slices.Equal(ranges, frontend.SourceRanges)
			vip.Spec.Frontends[i].SourceRanges = ranges
		}
	}

	if !changed {
		return nil
	}
	return &out
}

func isSourceRangeFor(vip netip.Addr, text string) bool {
	prefix, err := netip.ParsePrefix(text)
	return err == nil && prefix.Addr().Is4() == vip.Is4()
}

type frontendKey struct {
	addr           netip.Addr
	port, protocol string
}

// requestedSourceRanges reads the source ranges of a file that may be invalid. It leaves out the frontends that it
// cannot identify, such as those that are listed twice or have a duplicate key.
func requestedSourceRanges(data []byte) map[frontendKey][]string {
	p := &Problems{}
	root := p.parse(data)
	if root == nil {
		return nil
	}

	ranges := map[frontendKey][]string{}
	for _, vip := range entriesOf(uniqueFieldsOf(root)["vips"]) {
		fields := uniqueFieldsOf(vip)
		addr, _ := p.parseVIPAddress("", scalarOf(fields["address"]))
		for _, frontend := range entriesOf(fields["frontends"]) {
			fields := uniqueFieldsOf(frontend)
			key := frontendKey{addr, scalarOf(fields["port"]), strings.ToUpper(cmp.Or(scalarOf(fields["protocol"]), "TCP"))}
			_, isDuplicate := ranges[key]
			ranges[key] = nil
			if isDuplicate {
				continue
			}
			for _, entry := range entriesOf(fields["sourceRanges"]) {
				ranges[key] = append(ranges[key], splitSourceRanges(scalarOf(entry))...)
			}
		}
	}
	return ranges
}

// splitSourceRanges splits an entry that has several ranges, as the annotation of a Service does. Spaces separate only
// valid ranges, because another word, such as "not", may change the meaning. The result is never empty.
func splitSourceRanges(entry string) (ranges []string) {
	isInvalid := func(text string) bool {
		_, err := netip.ParsePrefix(text)
		return err != nil
	}
	for part := range strings.SplitSeq(entry, ",") {
		words := strings.Fields(part)
		if len(words) == 0 || slices.ContainsFunc(words, isInvalid) {
			words = []string{part}
		}
		ranges = append(ranges, words...)
	}
	return ranges
}

// uniqueFieldsOf returns the fields of a mapping. The result is nil for another node, or if a key is repeated.
func uniqueFieldsOf(node *goyaml.Node) map[string]*goyaml.Node {
	node = yamlfile.Resolve(node)
	if node.Kind != goyaml.MappingNode {
		return nil
	}
	fields, isValid := map[string]*goyaml.Node{}, true
	for _, field := range yamlfile.Fields(node, func(yamlfile.Field, string) { isValid = false }) {
		fields[field.Name] = field.Value
	}
	if !isValid {
		return nil
	}
	return fields
}

// entriesOf returns the entries of a list. Another value counts as a list with one entry. node may be nil.
func entriesOf(node *goyaml.Node) []*goyaml.Node {
	if node == nil || yamlfile.IsNull(node) {
		return nil
	}
	node = yamlfile.Resolve(node)
	if node.Kind == goyaml.SequenceNode {
		return node.Content
	}
	return []*goyaml.Node{node}
}

// scalarOf returns the text of a scalar, or "". node may be nil.
func scalarOf(node *goyaml.Node) string {
	if node == nil {
		return ""
	}
	return yamlfile.Resolve(node).Value
}
