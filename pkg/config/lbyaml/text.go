package lbyaml

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// FileLimit is the maximum size of an lb.yaml or an alive.yaml, with all its documents. For comparison, 2,000 VIPs with
// two ports of ten backends each take about 1 MB and 110,000 values.
var FileLimit = yamlfile.Limit{MiB: 4, Values: 500_000}

// FieldsOf returns the names of the top-level fields of a configuration file, or nil if the file is not YAML.
func FieldsOf(data []byte) (names []string) {
	p := &Problems{}
	for _, document := range (&yamlfile.Reader{Limit: FileLimit}).Peek(data) {
		if document.Kind != goyaml.MappingNode {
			break
		}
		for _, field := range p.fieldsOf("", document) {
			names = append(names, field.Name)
		}
	}
	return names
}

// parse parses a YAML file and returns its root node. It returns nil after a syntax error, or if the file is empty.
func (p *Problems) parse(data []byte) *goyaml.Node {
	documents, err := (&yamlfile.Reader{Limit: FileLimit}).Read(data)
	var mistake *yamlfile.Error
	switch {
	case !errors.As(err, &mistake):
	case p.original != nil:
		p.Add("", "the converted lb.yaml cannot be used, because %v. Move some VIPs to a separate group of hosts with its own file", err)
		p.original.broken = append(p.original.broken, "") // any further error would be a consequence
	default:
		p.AddAt(mistake.Line, "", "%s", mistake.Cause)
	}

	if len(documents) == 0 {
		return nil
	}
	p.text = strings.Split(string(yamlfile.ToUTF8(data)), "\n")
	if documents[0].Kind != goyaml.MappingNode {
		return documents[0]
	}
	return p.mergeDocuments(documents)
}

// mergeDocuments merges the top-level fields of all YAML documents into one mapping, and concatenates lists with the
// same name. It does not modify the documents, because aliases may refer to their nodes.
func (p *Problems) mergeDocuments(documents []*goyaml.Node) *goyaml.Node {
	root := &goyaml.Node{Kind: goyaml.MappingNode}
	lists := map[string]*goyaml.Node{}

	for _, document := range documents {
		if document.Kind != goyaml.MappingNode {
			p.AddAt(document.Line, "", "the YAML document that starts here is not a mapping of keys and values. "+
				"Correct it, or remove the --- before it")
			continue
		}
		for _, f := range p.fieldsOf("", document) {
			value := yamlfile.Resolve(f.Value)
			if list := lists[f.Name]; list != nil && value.Kind == goyaml.SequenceNode {
				list.Content = append(list.Content, value.Content...)
				continue
			}

			if value.Kind == goyaml.SequenceNode {
				value = &goyaml.Node{Kind: value.Kind, Line: value.Line, Content: slices.Clone(value.Content)}
				lists[f.Name] = value
			}
			name := &goyaml.Node{Kind: goyaml.ScalarNode, Value: f.Name, Line: f.Line}
			root.Content = append(root.Content, name, value)
		}
	}
	return root
}

// fieldsOf returns the fields of a YAML mapping, and adds an error for each duplicate key or invalid merge key.
func (p *Problems) fieldsOf(path string, object *goyaml.Node) []yamlfile.Field {
	return yamlfile.Fields(object, func(f yamlfile.Field, cause string) {
		p.AddAt(f.Line, joinPath(path, f.Name), "%s", cause)
	})
}

// joinPath returns the path of a field of an object: "vips[0].address".
func joinPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// Text is a multi-line string from a YAML file, together with the information to map its lines to lines of the file.
type Text struct {
	Value string `json:"value"`
	// Line is the file's line number just before the first line of Value.
	Line int `json:"line"`
	// OneLine is true if the string is not a block scalar. All its lines are then reported as line Line+1.
	OneLine bool `json:"oneLine"`
}

// LineOf converts a line number in the text, counted from 1, to the line number in the file.
func (t Text) LineOf(line int) int {
	if t.OneLine {
		return t.Line + 1
	}
	return t.Line + line
}

// textOf returns a YAML string with its line breaks. The parser joins the lines of a folded block (>), so textOf reads
// such a block from the raw file instead.
func (p *Problems) textOf(node *goyaml.Node) Text {
	switch {
	case node.Style&goyaml.LiteralStyle != 0:
		return Text{Value: node.Value, Line: node.Line}
	case node.Style&goyaml.FoldedStyle == 0:
		return Text{Value: node.Value, Line: node.Line - 1, OneLine: true}
	}

	var value strings.Builder
	indent := -1
	for _, line := range p.text[node.Line:] {
		rest := strings.TrimLeft(line, " ")
		if strings.TrimSpace(rest) != "" {
			if indent < 0 {
				indent = len(line) - len(rest)
			}
			if len(line)-len(rest) < indent {
				break
			}
		}
		fmt.Fprintln(&value, rest)
	}
	return Text{Value: value.String(), Line: node.Line}
}
