package lbyaml

import (
	"cmp"
	"encoding/json"
	"maps"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// schema is the part of OpenAPI v3 that our CustomResourceDefinitions use, without CEL rules.
type schema struct {
	Type                 string             `json:"type"`
	Properties           map[string]*schema `json:"properties"`
	AdditionalProperties *schema            `json:"additionalProperties"`
	Items                *schema            `json:"items"`
	Required             []string           `json:"required"`
	Enum                 []string           `json:"enum"`
	Default              any                `json:"default"`
	Pattern              *regexp.Regexp     `json:"pattern"`
	Minimum              *float64           `json:"minimum"`
	Maximum              *float64           `json:"maximum"`
	MinLength            *int               `json:"minLength"`
	MaxLength            *int               `json:"maxLength"`
	MinItems             *int               `json:"minItems"`
	MaxItems             *int               `json:"maxItems"`
	ListType             string             `json:"x-kubernetes-list-type"`
	// Rules are the CEL rules. Only their messages are read.
	Rules []struct{ Message string } `json:"x-kubernetes-validations"`

	// clusterOnly lists the fields or enum values of the CRD that are only supported in a cluster, and rejected in a
	// file.
	clusterOnly []string
	// ignored marks a field that has no effect in a file. It causes a note and no error, because existing files may set
	// it.
	ignored bool
	// whenEmpty is the end of the note "the field is empty, so ...", which is added if the field is null or an empty
	// list. An example is "all clients are allowed".
	whenEmpty string
	// expectsFields is true if a null value is validated as an empty object, so that the object's required fields are
	// reported as missing.
	expectsFields bool
}

// examples has a valid value for each field with a pattern, to show in the error for a value that does not match.
var examples = map[string]string{
	"addresses": "192.0.2.20", "bodyContains": `"status":"UP"`, "expectedCodes": `"200-399"`,
	"caBundle": "-----BEGIN CERTIFICATE-----", "grpcService": "shop.Cart", "interfaces": "eth0",
	"host": "www.example.com", "lastResort": `"192.0.2.80:8080"`, "name": "shop (no spaces, commas or slashes)",
	"path": "/healthz", "sourceInterface": "lo", "bgpPeers": "core", "interface": "eth1", "user": "nobody or nobody:nogroup",
}

// schemaOf returns the schema of the JSON values that can be unmarshaled into the Go type t.
func schemaOf(t reflect.Type) *schema {
	if t == reflect.TypeFor[Text]() {
		return &schema{Type: "lines"}
	}

	switch t.Kind() {
	case reflect.Pointer:
		return schemaOf(t.Elem())
	case reflect.String:
		return &schema{Type: "string"}
	case reflect.Int32:
		return &schema{Type: "integer"}
	case reflect.Slice:
		return &schema{Type: "array", Items: schemaOf(t.Elem())}
	case reflect.Struct:
		out := &schema{Type: "object", Properties: map[string]*schema{}, expectsFields: true}
		for field := range t.Fields() {
			name, option, _ := strings.Cut(field.Tag.Get("json"), ",")
			out.Properties[name] = schemaOf(field.Type)
			if option != "omitempty" {
				out.Required = append(out.Required, name)
			}
		}
		return out
	default:
		return &schema{}
	}
}

// accept restricts a CRD's schema to the fields that lb.yaml supports: the given fields, and those marked as ignored.
// It moves all other fields to s.clusterOnly, so that a file that uses them is rejected. A field that is added to a CRD
// is therefore rejected in files until a caller lists it here.
func (s *schema) accept(fields ...string) {
	for name, property := range s.Properties {
		if !slices.Contains(fields, name) && !property.ignored {
			s.clusterOnly = append(s.clusterOnly, name)
			delete(s.Properties, name)
		}
	}
	s.Required = slices.DeleteFunc(s.Required, func(name string) bool {
		return s.Properties[name] == nil
	})
}

// excerpt formats a value as JSON for an error message, and truncates it if it is long.
func excerpt(value any) string {
	const maxShownValue = 200 // bytes
	var encoded strings.Builder
	encoder := json.NewEncoder(&encoded)
	encoder.SetEscapeHTML(false) // the user must recognize <, > and &
	_ = encoder.Encode(value)

	text := strings.TrimSuffix(encoded.String(), "\n")
	if len(text) > maxShownValue {
		return strings.ToValidUTF8(text[:maxShownValue], "") + "…"
	}
	return text
}

// check validates a YAML node against the schema, and adds an error for each violation. It returns the value for JSON
// encoding, with defaults for missing fields. Quoting does not matter: a scalar is converted to the type that the
// schema expects.
func (s *schema) check(p *Problems, path string, node *goyaml.Node) any {
	if path != "" {
		p.lines[path] = node.Line
	}
	node = yamlfile.Resolve(node)

	switch {
	case s.Type == "":
		return true // the schema allows any value here, and the value is never used
	case s.Type == "object" && node.Kind == goyaml.MappingNode:
		return s.checkObject(p, path, node)
	case s.Type == "array" && node.Kind == goyaml.SequenceNode:
		return s.checkList(p, path, node)
	case s.Type == "lines" && node.Kind == goyaml.ScalarNode:
		return p.textOf(node)
	case s.Type == "string" && node.Kind == goyaml.ScalarNode:
		return s.checkText(p, path, node)
	case s.Type == "integer" && node.Kind == goyaml.ScalarNode:
		return s.checkNumber(p, path, node.Value)
	case s.Type == "boolean":
		if value, ok := yamlfile.Truth(node.Value); ok {
			return value
		}
	}

	forms := map[string]string{
		"object": "a mapping of keys and values", "array": "a list, such as [a, b]",
		"boolean": "true or false", "string": "a string", "lines": "a string",
		"integer": "an integer",
	}
	shown := map[goyaml.Kind]string{
		goyaml.MappingNode: "an object", goyaml.SequenceNode: "a list",
		goyaml.ScalarNode: excerptAt(path, node.Value),
	}
	p.Add(path, "%s has the wrong type. Expected %s", shown[node.Kind], forms[s.Type])
	return nil
}

func (s *schema) checkObject(p *Problems, path string, object *goyaml.Node) any {
	out := map[string]any{}
	for _, f := range p.fieldsOf(path, p.withoutPasswordTail(path, object)) {
		fieldPath := joinPath(path, f.Name)
		property := cmp.Or(s.Properties[f.Name], s.AdditionalProperties)
		p.lines[fieldPath] = f.Line
		if property != nil && f.Name == "password" {
			p.checkPassword(fieldPath, f)
		}
		if property != nil && property.Type == "" {
			s.checkIndentation(p, fieldPath, f.Value)
		}

		switch {
		case property != nil && yamlfile.IsNull(f.Value) && property.expectsFields:
			out[f.Name] = property.checkObject(p, fieldPath, &goyaml.Node{})
		case property != nil && yamlfile.IsNull(f.Value):
			property.checkEmpty(p, fieldPath)
			if property.Type == "array" {
				out[f.Name] = []any{}
			}
		case property != nil:
			out[f.Name] = property.check(p, fieldPath, f.Value)
			if property.ignored {
				p.addNote(fieldPath, "%s is ignored, because this field only applies in a Kubernetes cluster. "+
					"Remove the field", excerpt(f.Value.Value))
			}
		case slices.Contains(s.clusterOnly, f.Name):
			p.Add(fieldPath, "this field is only supported in a Kubernetes cluster. Remove it")
		case yamlfile.Lookalike(f.Name) != "":
			p.Add(fieldPath, "the field name contains %s", yamlfile.Lookalike(f.Name))
		default:
			p.Add(fieldPath, "unknown field, %s",
				viprequest.Suggest(f.Name, slices.Sorted(maps.Keys(s.Properties))))
		}
	}

	for name, property := range s.Properties {
		if out[name] == nil && property.Default != nil {
			out[name] = property.Default
		}
	}
	for _, name := range s.Required {
		if _, isSet := out[name]; !isSet {
			p.Add(joinPath(path, name), "required field is missing")
		}
	}
	return out
}

// checkIndentation detects an object that is indented too far. value is the content of a field of s that accepts
// anything, so a mistake inside it would be ignored silently. If value has a key that is the name of an object field of
// s itself, checkIndentation adds an error.
func (s *schema) checkIndentation(p *Problems, path string, value *goyaml.Node) {
	if value.Kind != goyaml.MappingNode {
		return
	}
	for _, f := range yamlfile.Fields(value, func(yamlfile.Field, string) {}) {
		if sibling := s.Properties[f.Name]; sibling != nil && sibling.Type == "object" {
			p.AddAt(f.Line, joinPath(path, f.Name), "the field is indented too far. Move it one level up")
		}
	}
}

// checkEmpty adds a note about a field without a value, for example because all its entries are
// comments.
func (s *schema) checkEmpty(p *Problems, path string) {
	p.addNote(path, "the field is empty, so %s", cmp.Or(s.whenEmpty, "it has no effect"))
}

func (s *schema) checkList(p *Problems, path string, list *goyaml.Node) any {
	entries := list.Content
	if s.MinItems != nil && len(entries) < *s.MinItems {
		p.Add(path, "the list has %d entries, but needs at least %d", len(entries), *s.MinItems)
	}
	if s.MaxItems != nil && len(entries) > *s.MaxItems {
		p.Add(path, "the list has %d entries, but the limit is %d", len(entries), *s.MaxItems)
	}
	if len(entries) == 0 && s.whenEmpty != "" {
		s.checkEmpty(p, path)
	}

	out, seen := make([]any, len(entries)), map[any]bool{}
	for i, entry := range entries {
		out[i] = s.Items.check(p, indexPath(path, i), entry)
		if s.ListType != "set" {
			continue
		}
		if text, ok := out[i].(string); ok && seen[text] {
			p.Add(indexPath(path, i), "%s is listed twice. Remove the duplicate", excerpt(text))
		} else if ok {
			seen[text] = true
		}
	}
	return out
}

func (s *schema) checkText(p *Problems, path string, node *goyaml.Node) any {
	text := node.Value
	name, _, _ := strings.Cut(path[strings.LastIndex(path, ".")+1:], "[")
	length := utf8.RuneCountInString(text)
	const quoted = goyaml.SingleQuotedStyle | goyaml.DoubleQuotedStyle

	i := slices.IndexFunc(s.Enum, func(word string) bool { return strings.EqualFold(word, text) })
	if i >= 0 {
		return s.Enum[i]
	}

	switch {
	case node.Style&quoted == 0 && yamlfile.Lookalike(text) != "", strings.Contains(text, yamlfile.NotUTF8):
		p.Add(path, "%s contains %s", excerptAt(path, text), yamlfile.Lookalike(text))
	case slices.Contains(s.clusterOnly, text):
		p.Add(path, "%s is only supported in a Kubernetes cluster. Use one of %s",
			excerpt(text), strings.Join(s.Enum, ", "))
	case len(s.Enum) > 0:
		p.Add(path, "%s is not supported. Use one of %s", excerpt(text), strings.Join(s.Enum, ", "))
	case s.MaxLength != nil && length > *s.MaxLength:
		p.Add(path, "%s has %d characters, but the limit is %d", excerpt(text), length, *s.MaxLength)
	case s.MinLength != nil && length < *s.MinLength, s.Pattern != nil && !s.Pattern.MatchString(text):
		p.Add(path, "%s has an invalid format. Use a value such as %s", excerpt(text),
			examples[name])
	}
	return text
}

// checkNumber parses an integer and checks its range. Leading zeros are an error, because some programs read them as
// octal.
func (s *schema) checkNumber(p *Problems, path, text string) any {
	minimum := float64(math.MinInt32)
	maximum := float64(math.MaxInt32)
	if s.Minimum != nil {
		minimum = *s.Minimum
	}
	if s.Maximum != nil {
		maximum = *s.Maximum
	}
	number, err := strconv.Atoi(text)
	isPlainInteger := err == nil && strconv.Itoa(number) == text
	if !isPlainInteger || float64(number) < minimum || float64(number) > maximum {
		p.Add(path, "%s is not valid. Use an integer from %.0f to %.0f", excerptAt(path, text),
			minimum, maximum)
		return nil
	}
	return number
}
