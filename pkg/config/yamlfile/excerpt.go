package yamlfile

import "unicode"

// ValueLength limits how many characters of a value a message repeats.
const ValueLength = 80

// Shorten truncates a value to ValueLength characters, for use in a message.
func Shorten(value string) string {
	runes := []rune(value)
	if len(runes) <= ValueLength {
		return value
	}
	return string(runes[:ValueLength]) + "…"
}

// Printable is a mapping for strings.Map that replaces line breaks and terminal control codes. Messages need it because
// they quote names from files.
func Printable(r rune) rune {
	if unicode.IsPrint(r) {
		return r
	}
	return unicode.ReplacementChar
}
