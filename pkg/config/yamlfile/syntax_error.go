package yamlfile

import (
	"bytes"
	"regexp"
	"sort"
	"strings"

	goyaml "go.yaml.in/yaml/v3"
)

// locateSyntaxError finds the line and the cause of a YAML syntax error. The parser reports only the line where the
// enclosing block begins. So locateSyntaxError does a binary search for the shortest prefix of the text that fails with
// the same message. The error is in the last line of that prefix.
func locateSyntaxError(data []byte, err error) (line int, cause string) {
	lines := bytes.SplitAfter(data, []byte("\n"))
	line = 1 + sort.Search(len(lines)-1, func(i int) bool {
		found := eachYAML(bytes.Join(lines[:i+1], nil), func(*goyaml.Node) error { return nil })
		return found != nil && found.Error() == err.Error()
	})

	if tab.Match(lines[line-1]) {
		return line, "the line is indented with a tab. Use spaces instead"
	}
	for i := line; i > 0; i-- {
		if name := Lookalike(string(comment.ReplaceAll(lines[i-1], nil))); name != "" {
			return i, "the line contains " + name
		}
	}

	cause = yamlPrefix.ReplaceAllString(err.Error(), "")
	switch {
	case strings.HasPrefix(cause, "unknown anchor"):
		// Do not repeat the parser's message, because the anchor name in it may be an unquoted password.
		return line, "a value starts with *, which YAML reads as an alias. Put the value in quotes, or define the anchor"
	case strings.HasSuffix(cause, "<document start>"):
		return line, "there is more text after the end of a YAML document. Check the indentation, or separate documents with ---"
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
	'\u00A0': "a no-break space (U+00A0). Replace it with a normal space",
	'\u202F': "a narrow no-break space (U+202F). Replace it with a normal space",
	'\u3000': "an ideographic space (U+3000). Replace it with a normal space",
	'\u200B': "an invisible zero-width space (U+200B). Retype the line",
	'\u2060': "an invisible word joiner (U+2060). Retype the line",
	'\uFEFF': "an invisible byte order mark (U+FEFF). Retype the line",
	'\uFFFD': "a character that is not UTF-8. Save the file as UTF-8",
	'\u201C': "a typographic quote (U+201C). Replace it with a straight quote (\")",
	'\u201D': "a typographic quote (U+201D). Replace it with a straight quote (\")",
	'\u201E': "a typographic quote (U+201E). Replace it with a straight quote (\")",
	'\u2018': "a typographic quote (U+2018). Replace it with a straight quote (')",
	'\u2019': "a typographic quote (U+2019). Replace it with a straight quote (')",
	'`':      "a backtick. Remove it, or put the value in quotes if the backtick is intended",
	'\uFF1A': "a full-width colon (U+FF1A). Replace it with a normal colon",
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
