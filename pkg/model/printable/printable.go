// Package printable escapes control characters to prevent terminal and log injection. Messages quote names, annotations
// and addresses that tenants control. An escape sequence in such text could move a terminal's cursor or change its
// colors, and a line break could forge a line in a log or a table.
//
// Text is escaped once, at the point of output: in kube.EventRecorder, in the code that writes conditions, in
// kube.AddLogFlags, and on the programs' standard output. Code that builds a message does not need to escape it.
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

// Cut truncates text to at most limit bytes. A truncated text ends with an ellipsis.
func Cut(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit-len("…")], "") + "…"
}

// maxName is the maximum length of a pod name.
const maxName = 253

// Name is like Line, but also limits the length. Use it for names that the API server does not validate, such as an
// endpoint's targetRef.name.
func Name(name string) string { return Cut(Line(name), maxName) }

// Text is like Line, but keeps line breaks and tabs.
func Text(text string) string { return escape(text, "\n\t") }

var queryPattern = regexp.MustCompile(`(/[^\s?]*)\?[^\s"]*[^\s"':;,)}\\]`)

// WithoutQueries hides the query strings of the URLs and paths in a text, because they may contain tokens.
func WithoutQueries(text string) string { return queryPattern.ReplaceAllString(text, "$1?…") }

// Writer returns a writer that escapes unprintable characters, except line breaks and tabs. JSON output keeps its
// meaning. A UTF-8 character must not be split across two calls of Write.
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
