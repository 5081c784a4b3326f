package convert

import (
	"reflect"
	"regexp"
	"slices"
	"strings"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// note adds a note with the path and the value of the node.
func (n *node) note(problem, remedy string) { n.noteValue(n.displayValue(), problem, remedy) }

// noteValue adds a note about the YAML node, and shows the given value instead of the node's own. The value must not be
// a password. If n is the root node of an object, the note shows the value as the object's name, and does not suppress
// later notes about the object's unused fields.
func (n *node) noteValue(value, problem, remedy string) {
	o := n.object()
	n.noted = n.parent != nil
	field := n.path()
	switch {
	case field != "":
	case value == "":
		problem = "this object " + problem
	default:
		field = "name"
	}
	o.collector.add(Note{o.String(), field, value, problem, remedy})
}

// noEquivalent adds the note "has no equivalent in Fairlead" if the field is set. The argument usual lists values that
// need no note, such as the field's default.
func (n *node) noEquivalent(remedy string, usual ...string) {
	if len(usual) > 0 {
		n.ignore(usual...)
	}
	if n.isSet() && !n.used {
		n.note("has no equivalent in Fairlead", remedy)
	}
}

// noteUnconverted adds a note if the node is set. It is for a setting that the user can transfer by hand.
func (n *node) noteUnconverted(remedy string) {
	if n.isSet() {
		n.noteValue("", "is not converted", remedy)
	}
}

// noteUnused adds a note for everything that the conversion has neither used nor reported.
func (n *node) noteUnused() {
	isTooLong := func() bool { return len(n.displayValue()) > yamlfile.ValueLength }
	switch {
	case n.used || n.noted || !n.isSet():
	case n.isTouched(), n.kind == goyaml.MappingNode && isTooLong():
		for _, part := range n.children {
			part.noteUnused()
		}
	case n.kind == goyaml.SequenceNode && isTooLong() && len(n.children[0].children) > 0:
		for _, item := range n.children {
			item.noteUnused()
		}
	case n.intendedName() != "":
		n.note("is not converted", "did you mean "+n.intendedName()+"?")
	default:
		n.note("is not converted", "to look for an equivalent setting, run \"kubectl explain --api-version=fairlead.dev/v1alpha1 "+
			"vippools.spec\" (or bgppeers.spec)")
	}
}

// isTouched reports whether the conversion has looked up, used or reported any descendant of the node.
func (n *node) isTouched() bool {
	wasSearched := len(n.lookedUp) > 0 && len(n.children) > 0
	return wasSearched || slices.ContainsFunc(n.children, func(part *node) bool {
		return part.used || part.noted || part.isTouched()
	})
}

// intendedName returns the name that the conversion looked for, if the name of the node is a misspelling of it.
func (n *node) intendedName() string {
	const short = 4 // names this short are similar to too many others
	if n.parent == nil || slices.ContainsFunc(n.parent.lookedUp, func(name string) bool {
		return normalizeName(name) == normalizeName(n.name)
	}) {
		return ""
	}
	for _, name := range n.parent.lookedUp {
		if len(name) > short && viprequest.Similar(normalizeName(n.name), normalizeName(name)) {
			return name
		}
	}
	return ""
}

// unconvertedPart checks a field n that restricts a pool or a BGP peer, such as a selector. It returns nil if the field
// was converted completely. Otherwise it returns the part that was missed: either an unused field inside n, or a field
// that the user probably meant as n or as a parent of n, but misspelled.
func (n *node) unconvertedPart() *node {
	for at := n; at.parent != nil && len(at.parent.lookedUp) > 0; at = at.parent {
		for _, other := range at.parent.children {
			if !other.used && normalizeName(other.intendedName()) == normalizeName(at.name) && other.isSet() {
				return other
			}
		}
		if at.exists() {
			break
		}
	}
	return n.firstUnused()
}

func (n *node) firstUnused() *node {
	if n.used || !n.isSet() {
		return nil
	}
	if !n.isTouched() {
		return n
	}
	for _, part := range n.children {
		if unused := part.firstUnused(); unused != nil {
			return unused
		}
	}
	return nil
}

// allLimitsConverted reports whether the input fields in limits, which restrict a pool or a BGP peer, were converted
// completely. If one was not, the converted object would allow too much, so the caller must omit the object. A note
// tells the user about the omission, and uses the argument result as the object's name.
func allLimitsConverted(limits []*node, result string) bool {
	all := true
	for _, limit := range limits {
		if part := limit.unconvertedPart(); part != nil {
			remedy := result + " is not converted. Correct or remove the field, and convert again"
			if name := part.intendedName(); name != "" {
				remedy = result + " is not converted. Did you mean " + name + "?"
			}
			part.note("is a restriction that cannot be converted", remedy)
			all = false
		}
	}
	return all
}

// ignoreFieldsOf marks the fields of the Kubernetes type T as ignored, apart from those in except. Fields that T does
// not have stay unused and get a note, because they are misspelt or wrongly indented.
func ignoreFieldsOf[T any](n *node, except ...string) {
	for field := range reflect.TypeFor[T]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); !slices.Contains(except, name) {
			n.peek(name).ignore()
		}
	}
}

var (
	// secretName matches the names of fields that may contain a password, also misspelt ones.
	secretName = regexp.MustCompile(`(?i)pasw|pass([^i]|i[^v]|$)|pwd|secre|token|credential|auth|md5|\w[-_]?key|bgp.?peers`)
	// secretValue matches values that may contain a password: embedded files and commands, URLs with user information,
	// and kube-vip's BGP peers (ADDRESS:AS:PASSWORD).
	secretValue = regexp.MustCompile(`(?i)\n.|(pass|pwd|secret|token)\w*["']?[\s:=]|://[^/]*@|` +
		`(\.\d+|\]|unnumbered:[^:]*):\d*:[^:,]`)
)

// hiddenValue replaces a value that may be a password.
const hiddenValue = "(hidden)"

// displayValue returns the beginning of a value in one line, without passwords.
func (n *node) displayValue() string {
	for above := n.parent; above != nil && above.parent != nil; above = above.parent {
		if above.isSecret() && n.isSet() {
			return hiddenValue
		}
	}
	var b strings.Builder
	n.write(&b)
	return b.String()
}

func (n *node) isSecret() bool {
	if n.parent == nil {
		return false
	}
	ofVariable := n.parent.parent != nil && n.parent.parent.name == "env"
	if ofVariable && secretName.MatchString(n.parent.peek("name").value) {
		return true
	}
	return secretName.MatchString(n.name) || viprequest.Similar(n.name, "password") || secretValue.MatchString(n.value)
}

func (n *node) write(b *strings.Builder) {
	switch {
	case !n.isSet():
		return
	case n.isSecret():
		b.WriteString(hiddenValue)
		return
	case n.kind == goyaml.ScalarNode:
		b.WriteString(n.value)
		return
	}

	before, end := "[", "]"
	if n.kind == goyaml.MappingNode {
		before, end = "{", "}"
	}

	for _, part := range n.children {
		if b.Len() > 4*yamlfile.ValueLength { // stop once the text is too long to show; a character has up to 4 bytes
			break
		}
		if part.isSet() {
			b.WriteString(before)
			if n.kind == goyaml.MappingNode {
				b.WriteString(part.name + ": ")
			}
			part.write(b)
			before = ", "
		}
	}
	b.WriteString(end)
}
