package lbyaml

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	goyaml "go.yaml.in/yaml/v3"
)

// maxProblems limits the errors of a file. A file with more errors is not meant for this program.
const maxProblems = 100

// Problems reads a configuration file and collects all errors, so that people can correct them
// together. Errors and notes name the file, the line and the field.
type Problems struct {
	// File is the name of the file in all errors.
	File string
	// Notes name parts of the file that have no effect, or a surprising one.
	Notes []string

	errs  []error
	paths []string // of errs
	// broken are the parts of the file that have the wrong form.
	broken []string

	text  []string       // lines of the file
	lines map[string]int // numbers of the lines of the file's fields, by path
	// original is the file that people wrote, if this one was converted from it. place returns the
	// path there of a field here.
	original *Problems
	place    func(path string) string
}

// Add adds an error for a part of the file, for example "vips[0].address". The text names the
// value, the problem and the remedy. If a part contains a value of the wrong form, Add ignores
// further errors of the part, because they may follow from the wrong form.
func (p *Problems) Add(path, format string, args ...any) {
	if p.original != nil {
		p.original.Add(p.placeOf(path), format, args...)
		return
	}
	p.AddAt(p.lineOf(path), path, format, args...)
}

// placeOf returns the path of a field in the file that people wrote.
func (p *Problems) placeOf(path string) string {
	if p.original == nil {
		return path
	}
	return p.place(path)
}

// AddAt is Add for an error in a certain line of the file. 0 means the whole file.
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

// lineOf returns the line of a field, or of the object or list where the field is missing.
func (p *Problems) lineOf(path string) int {
	for p.lines[path] == 0 && path != "" {
		path = path[:max(0, strings.LastIndexAny(path, ".["))]
	}
	return p.lines[path]
}

// Err joins all errors. Without errors the result is nil.
func (p *Problems) Err() error { return errors.Join(p.errs...) }

// Read decodes a file in YAML. The value must be a pointer to a struct with fields for everything
// that the file may contain. Fields without omitempty are required. Fields of type any accept all
// values.
func (p *Problems) Read(data []byte, value any) {
	p.read(data, schemaOf(reflect.TypeOf(value)), value)
}

// read decodes a file that must match a schema. Parts of the wrong form are left out of the value.
func (p *Problems) read(data []byte, schema *schema, value any) {
	p.lines = map[string]int{}
	root := p.parse(data)
	if root == nil {
		if len(p.errs) == 0 {
			p.Add("", "the file is empty. See docs/tasks/standalone.md for an example")
		}
		p.broken = p.paths
		return
	}
	if root.Kind != goyaml.MappingNode {
		p.Add("", "the file is not a YAML mapping of keys and values. See docs/tasks/standalone.md for an example")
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
