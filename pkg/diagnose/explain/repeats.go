package explain

import "strings"

// screen remembers the printed lines, so that a cause or a remedy is printed once.
type screen struct{ printed strings.Builder }

const seeAbove = " (see above)"

// shortestRepeat keeps short texts, which may be part of an unrelated sentence.
const shortestRepeat = 24

// has reports whether a text was printed, at the start of a sentence or within one.
func (s *screen) has(text string) bool {
	text = strings.ToLower(strings.TrimSuffix(text, "."))
	printed := s.printed.String()
	return len(text) >= shortestRepeat && (strings.Contains(printed, text+".") || strings.Contains(printed, text+"\n"))
}

// remember returns a line that is printed as it is.
func (s *screen) remember(line string) string {
	s.printed.WriteString(strings.ToLower(line) + "\n")
	return line
}

// once returns a line without the end that was printed before. The end begins after a period or a colon.
func (s *screen) once(line string) string {
	for at := 1; at+1 < len(line); at++ {
		if (line[at] == '.' || line[at] == ':') && line[at+1] == ' ' && s.has(line[at+2:]) {
			return s.remember(line[:at] + seeAbove)
		}
	}
	return s.remember(line)
}
