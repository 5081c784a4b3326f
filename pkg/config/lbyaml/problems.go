package lbyaml

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/version"
)

// maxProblems limits how many errors are reported. A file with more is probably not an lb.yaml at all.
const maxProblems = 100

// Problems reads a configuration file and collects all errors, so that people can correct them
// together. Errors and notes name the file, the line and the field.
type Problems struct {
	// File is the name of the file in all errors.
	File string
	// Notes are warnings about parts of the file that have no effect, or a surprising one.
	Notes []string

	errs  []error
	paths []string // the field path of each error in errs
	// broken lists the paths that failed to parse or violate the schema. Add ignores further errors for them.
	broken []string

	text  []string       // lines of the file
	lines map[string]int // the line number of each field, by path
	// original is set if this file was generated from another file. It is the Problems of that other file, and receives
	// all errors and notes. The function place maps the path of a field in this file to its path in the other file.
	original *Problems
	place    func(path string) string
}

// Add adds an error for the field at path, such as "vips[0].address". The message should name the value, the problem
// and the fix. Add does nothing if that field, or a field inside it, has already failed schema validation, because the
// new error may be just a consequence of the earlier one.
func (p *Problems) Add(path, format string, args ...any) {
	if p.original != nil {
		p.original.Add(p.placeOf(path), format, args...)
		return
	}
	p.AddAt(p.lineOf(path), path, format, args...)
}

// placeOf returns the path of a field in the file that the user wrote, which differs if this file was converted.
func (p *Problems) placeOf(path string) string {
	if p.original == nil {
		return path
	}
	return p.place(path)
}

// AddAt is like Add, with an explicit line number. Line 0 means the whole file.
func (p *Problems) AddAt(line int, path, format string, args ...any) {
	follows := func(broken string) bool { return broken == "" || strings.HasPrefix(broken, path) }
	if len(p.errs) >= maxProblems || slices.ContainsFunc(p.broken, follows) {
		return
	}
	p.paths = append(p.paths, path)
	p.errs = append(p.errs, errors.New(p.formatMessage(line, path, format, args...)))
}

// addNote adds a note about a part of the file.
func (p *Problems) addNote(path, format string, args ...any) {
	if p.original != nil {
		p.original.addNote(p.placeOf(path), format, args...)
		return
	}
	p.Notes = append(p.Notes, p.formatMessage(p.lineOf(path), path, format, args...))
}

func (p *Problems) formatMessage(line int, path, format string, args ...any) string {
	args = slices.Clone(args)
	for i, arg := range args {
		if text, isText := arg.(string); isText {
			args[i] = hideInlinePassword(text)
		}
	}
	return p.describePlace(line, hideInlinePassword(path)) + ": " + fmt.Sprintf(format, args...)
}

func (p *Problems) describePlace(line int, path string) string {
	where := p.File
	if line > 0 {
		where += fmt.Sprintf(", line %d", line)
	}
	if path != "" {
		where += ": " + path
	}
	return where
}

// lineOf returns the line number of a field. For a missing field, it returns the line of the enclosing object or list.
func (p *Problems) lineOf(path string) int {
	for p.lines[path] == 0 && path != "" {
		path = path[:max(0, strings.LastIndexAny(path, ".["))]
	}
	return p.lines[path]
}

// Err joins all errors. Without errors the result is nil.
func (p *Problems) Err() error { return errors.Join(p.errs...) }

// Read decodes a YAML file into value, which must point to a struct with a field for everything that the file may
// contain. Fields without omitempty are required. Fields of type any accept all values.
func (p *Problems) Read(data []byte, value any) {
	p.read(data, schemaOf(reflect.TypeOf(value)), value)
}

// read decodes a file into value, and adds an error for each violation of the schema. Values of the wrong type are
// omitted.
func (p *Problems) read(data []byte, schema *schema, value any) {
	p.lines = map[string]int{}
	root := p.parse(data)
	if root == nil {
		if len(p.errs) == 0 {
			p.Add("", version.LinkDocs("the file is empty. See docs/tasks/standalone.md for an example"))
		}
		p.broken = p.paths
		return
	}
	if root.Kind != goyaml.MappingNode {
		p.Add("", version.LinkDocs("the file is not a YAML mapping of keys and values. See docs/tasks/standalone.md for an example"))
		p.broken = p.paths
		return
	}

	fields := schema.check(p, "", root)
	p.broken = p.paths

	text, err := json.Marshal(fields)
	if err == nil {
		err = json.Unmarshal(text, value)
	}
	if err != nil {
		p.Add("", "the file cannot be read: %v", err)
		p.broken = p.paths
	}
}
