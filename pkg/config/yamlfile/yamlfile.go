// Package yamlfile reads the files that people give to Fairlead: YAML with several documents, aliases
// and merge keys, or a stream of JSON values, in UTF-8 or UTF-16, with any line ends.
//
// The package returns nodes with their lines, and leaves their meaning to the caller. A Reader has one
// limit for everything that it reads, and counts an alias as the value that it stands for. So a caller
// may walk all nodes and follow all aliases without a limit of its own.
package yamlfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"

	goyaml "go.yaml.in/yaml/v3"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Limit is the most that a Reader reads.
type Limit struct {
	// MiB limits the text.
	MiB int
	// Values limits the number of names, values, lists and objects. Each needs about 200 bytes of
	// memory, however short its text is.
	Values int
}

// maxDepth limits how deep values are nested. Definitions of custom resources reach about 30.
const maxDepth = 100

// Load reads a text to its end, or until it is too large for a Reader.
func (l Limit) Load(from io.Reader) ([]byte, error) {
	return io.ReadAll(io.LimitReader(from, int64(l.MiB)<<20+1))
}

// Error is a mistake in a text.
type Error struct {
	// Line is 0 for a text that is too large.
	Line int
	// Cause has the problem and the remedy.
	Cause string
}

// Error implements error.
func (e *Error) Error() string {
	if e.Line == 0 {
		return e.Cause
	}
	return fmt.Sprintf("line %d: %s", e.Line, e.Cause)
}

// Reader reads texts until their sum reaches the limit.
type Reader struct {
	Limit Limit

	bytes, values int
}

// Read returns the documents of a text that are not empty. An error is an *Error.
func (r *Reader) Read(data []byte) ([]*goyaml.Node, error) {
	documents, err := r.read(data)
	var known *Error
	if err != nil && !errors.As(err, &known) {
		line, cause := locateSyntaxError(ToUTF8(data), err)
		return nil, &Error{line, "the file is not valid YAML: " + cause}
	}
	return documents, err
}

// Peek is Read without the search for the line of a mistake, which takes the time of many reads.
// After a mistake the result is nil.
func (r *Reader) Peek(data []byte) []*goyaml.Node {
	documents, _ := r.read(data) // the documents are nil after an error
	return documents
}

func (r *Reader) read(data []byte) (documents []*goyaml.Node, err error) {
	r.bytes += len(data)
	if r.bytes > r.Limit.MiB<<20 {
		return nil, tooLarge("%d MiB", r.Limit.MiB)
	}
	data = ToUTF8(data)
	// The parser builds a whole document before anybody can count its values.
	if countSeparators(data) > 2*r.Limit.Values {
		return nil, tooLarge("%d values or lines", r.Limit.Values)
	}
	add := func(document *goyaml.Node) error {
		if !IsNull(document) {
			documents = append(documents, Resolve(document))
		}
		return r.count(document, 0, false)
	}
	isJSON, err := eachJSON(data, add)
	if !isJSON {
		err = eachYAML(data, add)
	}
	if err != nil {
		return nil, err
	}
	return documents, nil
}

func tooLarge(format string, limit int) error {
	return &Error{Cause: "the file is too large. The limit is " + fmt.Sprintf(format, limit)}
}

// countSeparators counts the line breaks, commas, brackets and list markers of a text, as an estimate of the
// number of its values before parsing. Each separator begins a few values at most, and a usual value has at
// most two separators.
func countSeparators(data []byte) (count int) {
	for _, separator := range []string{"\n", ",", "[", "{", "- ", "? "} {
		count += bytes.Count(data, []byte(separator))
	}
	return count
}

// count adds a value and its children to the totals of the Reader. The text of the value counts only if an
// alias repeats it.
func (r *Reader) count(node *goyaml.Node, depth int, repeated bool) error {
	if depth > maxDepth {
		return tooDeep(node.Line)
	}
	if node.Alias != nil {
		return r.count(node.Alias, depth, true)
	}
	if repeated {
		r.bytes += len(node.Value)
	}
	if r.bytes > r.Limit.MiB<<20 {
		return tooLarge("%d MiB after YAML aliases are expanded", r.Limit.MiB)
	}
	r.values++
	if r.values > r.Limit.Values {
		return tooLarge("%d values after YAML aliases are expanded", r.Limit.Values)
	}
	for _, part := range node.Content {
		if err := r.count(part, depth+1, repeated); err != nil {
			return err
		}
	}
	return nil
}

func tooDeep(line int) error {
	return &Error{line, fmt.Sprintf("a value is nested more than %d levels deep, or a YAML alias refers to itself. "+
		"Remove that value or alias", maxDepth)}
}

// eachYAML calls use for each document, until the first error.
func eachYAML(data []byte, use func(*goyaml.Node) error) error {
	decoder := goyaml.NewDecoder(bytes.NewReader(data))
	for {
		var document goyaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := use(document.Content[0]); err != nil {
			return err
		}
	}
}

// NotUTF8 replaces bytes that are not UTF-8.
const NotUTF8 = "\uFFFD"

// lineEnds replaces what ends a line in YAML 1.1.
var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n", "\u0085", "\n", "\u2028", "\n", "\u2029", "\n")

// ToUTF8 returns the text of a file. Windows saves files as UTF-16, or with a byte order mark. Bytes
// that are not UTF-8 are harmless in comments, so ToUTF8 replaces them by NotUTF8. All lines end with
// \n, so that their numbers are those of the nodes.
func ToUTF8(data []byte) []byte {
	if text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data); err == nil {
		data = text
	}
	return []byte(lineEnds.Replace(strings.ToValidUTF8(string(data), NotUTF8)))
}
