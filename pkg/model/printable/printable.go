// Package printable escapes control characters, against terminal and log injection. Tenants write names,
// annotations and addresses, and messages repeat them. Escape sequences in such text would move the cursor of
// a terminal or change its colours, and a line break would forge a line of a log or a table.
//
// Text for people passes this package once, on its way out: kube.EventRecorder, the writers of conditions,
// kube.AddLogFlags, and the standard output of the programs. Code that makes a message need not think of it.
package printable

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Line returns the text as one line. Line breaks become semicolons, and other characters that are
// not printable become escapes such as \u001b. A printable line is returned as it is.
func Line(text string) string {
	lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })
	return escape(strings.Join(lines, "; "), "")
}

// Cut returns at most limit bytes of a text. An ellipsis ends a text that was longer.
func Cut(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit-len("…")], "") + "…"
}

// maxName is the longest name of a pod.
const maxName = 253

// Name is like Line, for a name that the API server does not validate, such as that of an endpoint's target.
func Name(name string) string { return Cut(Line(name), maxName) }

// Text is like Line, but keeps line breaks and tabs.
func Text(text string) string { return escape(text, "\n\t") }

var queryPattern = regexp.MustCompile(`(/[^\s?]*)\?[^\s"]*[^\s"':;,)}\\]`)

// WithoutQueries hides the queries of the URLs and paths in a text, because they may have tokens.
func WithoutQueries(text string) string { return queryPattern.ReplaceAllString(text, "$1?…") }

// Writer returns a writer that escapes what is not printable, except line breaks and tabs. JSON
// keeps its meaning. Each Write must end at the end of a character.
func Writer(to io.Writer) io.Writer { return writer{to} }

type writer struct{ to io.Writer }

// Write implements io.Writer.
func (w writer) Write(text []byte) (int, error) {
	if _, err := io.WriteString(w.to, Text(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}

// escape replaces characters that are not printable, except the kept characters. Bytes that are not
// UTF-8 become U+FFFD.
func escape(text, kept string) string {
	isSafe := func(r rune) bool { return unicode.IsPrint(r) || strings.ContainsRune(kept, r) }
	if utf8.ValidString(text) && strings.IndexFunc(text, func(r rune) bool { return !isSafe(r) }) < 0 {
		return text
	}
	var out strings.Builder
	for _, r := range text { // yields U+FFFD for invalid bytes
		if isSafe(r) {
			out.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&out, `\u%04x`, unit)
		}
	}
	return out.String()
}
