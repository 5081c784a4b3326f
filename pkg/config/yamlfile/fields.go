package yamlfile

import (
	"fmt"
	"strings"

	goyaml "go.yaml.in/yaml/v3"
)

// Field is a key and its value in a YAML mapping.
type Field struct {
	Name string
	Line int
	// Value may be an alias.
	Value *goyaml.Node
}

// Fields returns the fields of a YAML mapping in the order of the file. The mapping's own fields override merged fields
// of the same name (<<: *other). Fields calls report for a duplicate key, and for a merge key whose value is not a
// mapping.
func Fields(object *goyaml.Node, report func(f Field, cause string)) (fields []Field) {
	var merged []Field
	lines := map[string]int{} // the line number of each field found so far
	add := func(f Field) (isNew bool) {
		if _, known := lines[f.Name]; known {
			return false
		}
		lines[f.Name] = f.Line
		fields = append(fields, f)
		return true
	}

	for i := 0; i+1 < len(object.Content); i += 2 {
		key := object.Content[i]
		f := Field{Resolve(key).Value, key.Line, object.Content[i+1]}
		if key.Tag == "!!merge" {
			merged = append(merged, mergedFields(f, report)...)
		} else if !add(f) {
			report(f, fmt.Sprintf("the field is already set on line %d. Remove the duplicate", lines[f.Name]))
		}
	}

	for _, f := range merged {
		add(f)
	}
	return fields
}

// mergedFields returns the fields of the object, or of the list of objects, behind a merge key.
func mergedFields(key Field, report func(Field, string)) (fields []Field) {
	value := Resolve(key.Value)
	switch value.Kind {
	case goyaml.MappingNode:
		return Fields(value, report)
	case goyaml.SequenceNode:
		for _, item := range value.Content {
			key.Value = item
			fields = append(fields, mergedFields(key, report)...)
		}
	default:
		report(key, "the value of a merge key must be a mapping or an alias of one, such as *web")
	}
	return fields
}

// Resolve returns the value that an alias stands for, and any other node as it is.
func Resolve(node *goyaml.Node) *goyaml.Node {
	if node.Alias != nil {
		return node.Alias
	}
	return node
}

// IsNull reports whether a node has no value.
func IsNull(node *goyaml.Node) bool {
	node = Resolve(node)
	return node.Kind == goyaml.ScalarNode && node.ShortTag() == "!!null"
}

// Truth parses a YAML 1.1 boolean: true, yes, on, false, no or off, in any case.
func Truth(word string) (value, ok bool) {
	switch strings.ToLower(word) {
	case "true", "yes", "on":
		return true, true
	case "false", "no", "off":
		return false, true
	}
	return false, false
}
