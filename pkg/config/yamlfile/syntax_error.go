package yamlfile

import (
	"bytes"
	"regexp"
	"sort"
	"strings"

	goyaml "go.yaml.in/yaml/v3"
)

// locateSyntaxError finds the line and the cause of a YAML syntax error. The parser names only the line where the
// enclosing block begins. So locateSyntaxError parses ever longer beginnings of the text, by binary search: the error
// is in the last line of the shortest one that fails with the same message.
func locateSyntaxError(data []byte, err error) (line int, cause string) {
	lines := bytes.SplitAfter(data, []byte("\n"))
	line = 1 + sort.Search(len(lines)-1, func(i int) bool {
		found := eachYAML(bytes.Join(lines[:i+1], nil), func(*goyaml.Node) error { return nil })
		return found != nil && found.Error() == err.Error()
	})
	if tab.Match(lines[line-1]) {
		return line, "a tab indents the line: indent with spaces"
	}
	for i := line; i > 0; i-- {
		if name := Lookalike(string(comment.ReplaceAll(lines[i-1], nil))); name != "" {
			return i, "the line contains " + name
		}
	}
	cause = yamlPrefix.ReplaceAllString(err.Error(), "")
	switch {
	case strings.HasPrefix(cause, "unknown anchor"): // the name may be a password
		return line, "a value begins with *, but is no alias: write it in quotes, or add the anchor"
	case strings.HasSuffix(cause, "<document start>"):
		return line, "the text goes on after the end of a document: write --- between documents"
	}
	return line, cause
}

var (
	// yamlPrefix is the beginning of the parser's messages.
	yamlPrefix = regexp.MustCompile(`^yaml: (line \d+: )?`)
	tab        = regexp.MustCompile(`^[ -]*\t`)
	comment    = regexp.MustCompile(`(^|\s)#.*`)
)

// lookalikes are characters that web pages, word processors and chats put into copied text.
var lookalikes = map[rune]string{
	'\u00A0': "a no-break space (U+00A0), which looks like a space: type a space instead",
	'\u202F': "a narrow no-break space (U+202F), which looks like a space: type a space instead",
	'\u3000': "an ideographic space (U+3000), which looks like a space: type a space instead",
	'\u200B': "a zero width space (U+200B), which nobody sees: type the line again",
	'\u2060': "a word joiner (U+2060), which nobody sees: type the line again",
	'\uFEFF': "a byte order mark (U+FEFF), which nobody sees: type the line again",
	'\uFFFD': "a character that is not UTF-8: save the file as UTF-8",
	'\u201C': "a typographic quote (U+201C): type \" instead",
	'\u201D': "a typographic quote (U+201D): type \" instead",
	'\u201E': "a typographic quote (U+201E): type \" instead",
	'\u2018': "a typographic quote (U+2018): type ' instead",
	'\u2019': "a typographic quote (U+2019): type ' instead",
	'`':      "a backquote, with which Markdown marks code: remove it",
	'\uFF1A': "a full-width colon (U+FF1A): type : instead",
}

// Lookalike describes the first character of a text that looks like another one (a no-break space, a
// typographic quote), with the remedy. The result is "" if the text has none.
func Lookalike(text string) string {
	for _, r := range text {
		if name := lookalikes[r]; name != "" {
			return name
		}
	}
	return ""
}
