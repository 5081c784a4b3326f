package convert

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// node is a YAML node (a mapping, a list or a scalar) of an input object, not a Kubernetes Node. Reading its value
// marks it as used, and noteUnused reports all unused nodes. So read a value only where it affects the result, or it
// would be dropped without a note.
//
// A missing field is represented by a node too, which has a path and reads as empty.
type node struct {
	parent *node
	owner  *object // set only on the root node of an object
	// name is the name of the field, or the index in brackets.
	name     string
	kind     goyaml.Kind // 0 if the field is missing or null
	value    string
	children []*node

	// lookedUp are the names of the fields that the conversion looked for.
	lookedUp []string
	// used is true if the value was converted or deliberately ignored. noted is true if a note about the value has been
	// added. Each flag also applies to all descendants of the node.
	used, noted bool
}

// newNode builds the node tree for a parsed YAML value, with aliases and merge keys expanded.
func newNode(parent *node, name string, from *goyaml.Node) (n *node, err error) {
	n = &node{parent: parent, name: name}
	from = yamlfile.Resolve(from)
	if yamlfile.IsNull(from) {
		return n, nil
	}

	n.kind, n.value = from.Kind, from.Value
	var fields []yamlfile.Field
	if n.kind == goyaml.MappingNode {
		fields = yamlfile.Fields(from, func(f yamlfile.Field, cause string) {
			err = &yamlfile.Error{Line: f.Line, Cause: f.Name + ": " + cause}
		})
	} else {
		for i, entry := range from.Content {
			fields = append(fields, yamlfile.Field{Name: index(i), Value: entry})
		}
	}

	n.children = make([]*node, len(fields))
	for i := 0; i < len(fields) && err == nil; i++ {
		n.children[i], err = newNode(n, fields[i].Name, fields[i].Value)
	}
	return n, err
}

func index(i int) string { return "[" + strconv.Itoa(i) + "]" }

// add adds a synthetic field, for a setting that is not a YAML field in the input, such as an environment variable.
func (n *node) add(name, value string) *node {
	part := &node{parent: n, name: name, kind: goyaml.ScalarNode, value: value}
	n.kind = goyaml.MappingNode
	n.value = ""
	n.children = append(n.children, part)
	return part
}

func (n *node) object() *object {
	for n.parent != nil {
		n = n.parent
	}
	return n.owner
}

func (n *node) path() string {
	switch {
	case n.parent == nil:
		return ""
	case n.parent.parent == nil, strings.HasPrefix(n.name, "["):
		return n.parent.path() + n.name
	}
	return n.parent.path() + "." + n.name
}

// isSet reports whether the node or one of its children has a value.
func (n *node) isSet() bool { return n.value != "" || slices.ContainsFunc(n.children, (*node).isSet) }

// exists reports whether the field is present and not null. Unlike isSet, it is true for an empty selector, which
// selects everything.
func (n *node) exists() bool { return n.kind != 0 }

// normalizeName returns the same text for all spellings of a name: myASN, myAsn and my-asn.
func normalizeName(name string) string { return strings.ToLower(strings.ReplaceAll(name, "-", "")) }

// peek returns the named field, or an empty node if it is missing. Unlike get, it does not check that n is a mapping,
// and does not record the lookup.
func (n *node) peek(name string) *node {
	i := slices.IndexFunc(n.children, func(part *node) bool { return part.name == name })
	if i < 0 {
		want := normalizeName(name)
		i = slices.IndexFunc(n.children, func(part *node) bool { return normalizeName(part.name) == want })
	}
	if i < 0 {
		return &node{parent: n, name: name}
	}
	return n.children[i]
}

// get returns the field at a path such as "timers.holdTimeSeconds".
func (n *node) get(path string) *node {
	for name := range strings.SplitSeq(path, ".") {
		n.expect(goyaml.MappingNode, "a mapping of keys and values")
		if !slices.Contains(n.lookedUp, name) {
			n.lookedUp = append(n.lookedUp, name)
		}
		n = n.peek(name)
	}
	return n
}

// expect returns the children of a node. If the node is of another kind, the conversion fails.
func (n *node) expect(kind goyaml.Kind, form string) []*node {
	if n.exists() && n.kind != kind {
		n.failWrongType(form)
		return nil
	}
	return n.children
}

func (n *node) failWrongType(form string) {
	n.fail(fmt.Errorf("%q has the wrong type. Expected %s", yamlfile.Shorten(n.displayValue()), form))
}

// fail records an error for a malformed YAML node, which makes the whole conversion fail. Being this strict does not
// affect objects that were exported from a cluster, because those have already passed validation.
func (n *node) fail(err error) {
	if o := n.object(); !n.noted && len(o.collector.invalid) < maxErrors {
		o.collector.invalid = append(o.collector.invalid, fmt.Errorf("read %s: %s: %w", o, n.path(), err))
	}
	n.noted = true
}

// maxErrors limits how many errors are reported, because nobody would read more.
const maxErrors = 100

func (n *node) items() []*node { return n.expect(goyaml.SequenceNode, "a list") }

// fields returns all fields, sorted by name.
func (n *node) fields() []*node {
	return slices.SortedFunc(slices.Values(n.expect(goyaml.MappingNode, "a mapping of keys and values")),
		func(a, b *node) int { return strings.Compare(a.name, b.name) })
}

func (n *node) text() string {
	n.expect(goyaml.ScalarNode, "a text")
	n.used = true
	return n.value
}

func (n *node) texts() (out []string) {
	for _, item := range n.items() {
		out = append(out, item.text())
	}
	return out
}

func (n *node) number() int64 {
	number, err := strconv.ParseInt(n.text(), 10, 64)
	if err != nil && n.isSet() {
		n.failWrongType("an integer")
	}
	return number
}

func (n *node) flag() bool {
	on, ok := yamlfile.Truth(n.text())
	if !ok && n.isSet() {
		n.failWrongType("true or false")
	}
	return on
}

// duration reads a time such as 90s, or a number of seconds.
func (n *node) duration() time.Duration {
	if seconds, err := strconv.ParseInt(n.text(), 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	duration, err := time.ParseDuration(n.value)
	if err != nil && n.isSet() {
		n.failWrongType("a duration such as 90s")
	}
	return duration
}

// ignore marks a setting that Fairlead does not need as used, so that it gets no note. If values are given, it does so
// only if the setting has one of them. Callers pass the source's default, or the value that matches Fairlead's
// behavior.
func (n *node) ignore(values ...string) {
	n.used = n.used || len(values) == 0 ||
		slices.ContainsFunc(values, func(value string) bool { return strings.EqualFold(value, n.value) })
}
