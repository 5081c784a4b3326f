package keepalived

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

var errOpenQuote = errors.New("a quote is not closed. Add the closing quote on the same line")

// cutComment returns a line without its comment. # and ! begin a comment, except after a backslash or in double quotes.
func cutComment(line string) string {
	var out strings.Builder
	quoted := false
	for i := 0; i < len(line); i++ {
		switch char := line[i]; {
		case char == '\\' && i+1 < len(line):
			i++
			if quoted || !beginsComment(line[i]) {
				out.WriteByte(char)
			}
		case char == '"':
			quoted = !quoted
		case !quoted && beginsComment(char):
			return strings.TrimSpace(out.String())
		}
		out.WriteByte(line[i])
	}
	return strings.TrimSpace(out.String())
}

func beginsComment(char byte) bool { return char == '#' || char == '!' }

// piecePattern matches a brace, or the text up to the next brace outside double quotes.
var piecePattern = regexp.MustCompile(`[{}]|(?:\\.|"(?:\\.|[^"\\])*"|[^{}])+`)

// splitWords splits a text at white space, and removes the quotes that hold words together. Escapes stay in the words.
func splitWords(text, quotes string) (words []string, err error) {
	var word strings.Builder
	var quote rune
	var escaped, begun bool

	for _, char := range text {
		switch {
		case escaped || char == '\\':
			escaped = !escaped
			word.WriteRune(char)
		case quote != 0 && char == quote:
			quote = 0
		case quote == 0 && strings.ContainsRune(quotes, char):
			quote = char
		case quote == 0 && unicode.IsSpace(char):
			if begun {
				words = append(words, word.String())
			}
			word.Reset()
			begun = false
			continue
		default:
			word.WriteRune(char)
		}
		begun = true
	}

	if quote != 0 {
		return nil, errOpenQuote
	}
	if begun {
		words = append(words, word.String())
	}
	return words, nil
}

// escapePattern matches the escapes of keepalived.conf(5), "Quoted strings".
var escapePattern = regexp.MustCompile(`\\(?:x[[:xdigit:]]{1,2}|[0-3][0-7]{2}|[0-7]{1,2}|c[@-~]|.)`)

var namedEscapes = map[string]string{"a": "\a", "b": "\b", "E": "\x1b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v"}

func unescape(word string) string {
	return escapePattern.ReplaceAllStringFunc(word, func(escape string) string {
		name := escape[1:]
		base := 8
		digits, isHex := strings.CutPrefix(name, "x")
		if isHex {
			base = 16
		}
		code, err := strconv.ParseUint(digits, base, 8)

		switch {
		case err == nil:
			return string([]byte{byte(code)})
		case len(name) == 2 && name[0] == 'c':
			return string([]byte{name[1] & 0x1f})
		case namedEscapes[name] != "":
			return namedEscapes[name]
		}
		return name
	})
}
