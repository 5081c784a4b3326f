package explain

import "strings"

// screen remembers the printed lines, so that a cause or a remedy is printed once.
type screen struct{ printed strings.Builder }

const seeAbove = " (see above)"

// shortestRepeat is the minimum length of a text that is replaced by "see above". A shorter text may match part of an
// unrelated sentence.
const shortestRepeat = 24

// has reports whether a text has already been printed, as a whole sentence or as the end of one.
func (s *screen) has(text string) bool {
	text = strings.ToLower(strings.TrimSuffix(text, "."))
	printed := s.printed.String()
	return len(text) >= shortestRepeat && (strings.Contains(printed, text+".") || strings.Contains(printed, text+"\n"))
}

// remember records a line as printed, and returns it unchanged.
func (s *screen) remember(line string) string {
	s.printed.WriteString(strings.ToLower(line) + "\n")
	return line
}

// once returns a line for printing. If the text after one of its periods or colons has already been printed, that text
// is replaced by "(see above)".
func (s *screen) once(line string) string {
	for at := 1; at+1 < len(line); at++ {
		endsClause := (line[at] == '.' || line[at] == ':') && line[at+1] == ' '
		if endsClause && s.has(line[at+2:]) {
			return s.remember(strings.TrimSuffix(s.withoutPrinted(line[:at]), seeAbove) + seeAbove)
		}
	}
	return s.remember(s.withoutPrinted(line))
}

// withoutPrinted replaces the printed sentences in the middle of a text by "(see above)". They are left when two
// messages have the same cause, but different remedies.
func (s *screen) withoutPrinted(text string) string {
	sentences := strings.Split(text, ". ")
	kept := sentences[:1]
	for _, sentence := range sentences[1:] {
		if last := len(kept) - 1; s.has(sentence) {
			kept[last] = strings.TrimSuffix(kept[last], seeAbove) + seeAbove
		} else {
			kept = append(kept, sentence)
		}
	}
	return strings.Join(kept, ". ")
}
