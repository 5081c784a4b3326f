package convert

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// Limit is the maximum total size of all inputs, including YAML that is embedded in ConfigMaps. An object from kubectl
// get has about 50 values, so the limit allows 20,000 objects.
var Limit = yamlfile.Limit{MiB: 16, Values: 1_000_000}

// Input is a text to convert.
type Input struct {
	// Name identifies the text in errors, for example by its file name.
	Name string
	// YAML contains documents or JSON values, each with an object or a list of objects.
	YAML []byte
}

// object is a Kubernetes object in the input, as a tree of YAML nodes.
type object struct {
	*node
	collector *collector

	APIVersion, Kind, Name, Namespace string
}

// group returns the object's API group. It is empty for the core group.
func (o *object) group() string {
	group, _, versioned := strings.Cut(o.APIVersion, "/")
	if !versioned {
		return ""
	}
	return group
}

// String returns kind/namespace/name, or kind/name.
func (o *object) String() string {
	if o.Namespace == "" {
		return o.Kind + "/" + o.Name
	}
	return o.Kind + "/" + o.Namespace + "/" + o.Name
}

// noteObject adds a note about the object as a whole.
func (o *object) noteObject(problem, remedy string) { o.noteValue("", problem, remedy) }

func (o *object) labels() map[string]string { return labelsOf(o.get("metadata.labels")) }

func (o *object) isConfigMap() bool { return o.Kind == "ConfigMap" && o.group() == "" }

// hasKey reports whether the object is a ConfigMap with a key that matches.
func (o *object) hasKey(matches func(string) bool) bool {
	return o.isConfigMap() &&
		slices.ContainsFunc(o.peek("data").children, func(entry *node) bool { return matches(entry.name) })
}

// read returns all objects of an input, including the items of lists.
func (c *collector) read(input Input) (objects []*object, err error) {
	documents, err := c.reader.Read(input.YAML)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", input.Name, err)
	}
	for _, document := range documents {
		root, err := newNode(nil, "", document)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", input.Name, err)
		}
		objects, err = c.appendObjects(objects, root, &object{})
		if err != nil {
			return nil, fmt.Errorf("read %s: line %d: %w", input.Name, document.Line, err)
		}
	}
	return objects, nil
}

// appendObjects appends an object, or the items of a list. API servers omit the kind of the items, so
// appendObjects takes the kind from the list.
func (c *collector) appendObjects(objects []*object, n *node, list *object) (_ []*object, err error) {
	o := &object{
		node: n, collector: c, APIVersion: n.peek("apiVersion").value, Kind: n.peek("kind").value,
		Name: n.peek("metadata").peek("name").value, Namespace: n.peek("metadata").peek("namespace").value,
	}
	n.parent, n.owner = nil, o
	if o.Kind == "" && o.APIVersion == "" {
		o.Kind = strings.TrimSuffix(list.Kind, "List")
		o.APIVersion = list.APIVersion
	}

	items := n.peek("items")
	switch {
	case !n.exists():
		return objects, nil
	case n.kind == goyaml.SequenceNode: // a bare list of objects, as jq prints for .items
		items = n
	case n.kind != goyaml.MappingNode:
		return nil, errors.New("not a Kubernetes object. Expected a YAML mapping with apiVersion and kind")
	case o.Kind == "":
		return nil, errors.New("not a Kubernetes object, because kind is missing")
	case !strings.HasSuffix(o.Kind, "List") || items.kind != goyaml.SequenceNode:
		return append(objects, o), nil
	}

	for i, item := range items.children {
		objects, err = c.appendObjects(objects, item, o)
		if err != nil {
			return nil, fmt.Errorf("items[%d]: %w", i, err)
		}
	}
	return objects, nil
}

// parseEmbeddedYAML parses a node's string value as YAML, and replaces the value with the result. Several documents
// become a list.
func (c *collector) parseEmbeddedYAML(n *node) error {
	documents, err := c.reader.Read([]byte(n.value))
	if err != nil {
		return err
	}

	content := &goyaml.Node{Kind: goyaml.SequenceNode, Content: documents}
	if len(documents) == 1 {
		content = documents[0]
	}
	read, err := newNode(nil, "", content)
	if err != nil {
		return err
	}

	n.kind = read.kind
	n.value = read.value
	n.children = read.children
	for _, part := range n.children {
		part.parent = n
	}
	return nil
}

// equal reports whether two nodes have the same values.
func (n *node) equal(other *node) bool {
	if n.kind != other.kind || n.value != other.value {
		return false
	}
	mine, theirs := n.children, other.children
	if n.kind == goyaml.MappingNode {
		mine, theirs = n.fields(), other.fields()
	}
	return slices.EqualFunc(mine, theirs, func(a, b *node) bool { return a.name == b.name && a.equal(b) })
}
