package convert

import (
	"fmt"
	"strings"
	"unicode"
)

// Note reports a part of the input that has no equivalent or needs attention. Empty fields do not
// appear in the text.
type Note struct {
	Object  string // kind/namespace/name, or kind/name
	Field   string // path in the object
	Value   string
	Problem string
	Remedy  string
}

// valueLength bounds how much of a value a note shows, so that the note fits on a terminal.
const valueLength = 80

// String returns one line: object: field "value" problem: remedy.
func (n Note) String() string {
	var b strings.Builder
	if n.Object != "" {
		b.WriteString(n.Object + ": ")
	}
	if n.Field != "" {
		b.WriteString(n.Field + " ")
	}
	if n.Value != "" {
		fmt.Fprintf(&b, "%q ", shorten(n.Value))
	}
	b.WriteString(n.Problem)
	if n.Remedy != "" {
		b.WriteString(": " + n.Remedy)
	}
	return strings.Map(printable, b.String())
}

// printable replaces line breaks and terminal control codes. Names in messages come from files.
func printable(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return unicode.ReplacementChar
}

func shorten(value string) string {
	runes := []rune(value)
	if len(runes) <= valueLength {
		return value
	}
	return string(runes[:valueLength]) + "…"
}
