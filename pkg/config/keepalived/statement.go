package keepalived

import (
	"math"
	"slices"
	"strconv"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// statement is a keyword with its values and its block. In a list, such as virtual_ipaddress, the first word of an
// entry is the keyword. The methods that begin with "take" mark what they return as read.
type statement struct {
	place
	// order is the statement's position among all statements of a host, including those in included files.
	order   int
	keyword string
	values  []string
	block   []*statement
	// byKeyword is an index of block.
	byKeyword map[string][]*statement

	// hasBraces is true if the statement is followed by a block in braces, even an empty one.
	hasBraces bool
	// misplaced is true if keepalived accepts the keyword only in other blocks.
	misplaced bool

	read       bool
	valuesRead int
	// overridden is true if a later statement in the same block sets the same keyword.
	overridden bool
	// reported is true if a note or a problem has already been added for the statement.
	reported bool
}

func (s *statement) add(child *statement) {
	if s.byKeyword == nil {
		s.byKeyword = map[string][]*statement{}
	}
	s.block = append(s.block, child)
	if child.misplaced {
		return
	}
	keyword := child.keyword
	if current, renamed := synonyms[keyword]; renamed {
		keyword = current
	}
	s.byKeyword[keyword] = append(s.byKeyword[keyword], child)
}

func (s *statement) has(keyword string) bool { return len(s.byKeyword[keyword]) > 0 }

// peek returns the last statement in the block with the given keyword, or nil, without marking it as read.
func (s *statement) peek(keyword string) *statement {
	all := s.byKeyword[keyword]
	if len(all) == 0 {
		return nil
	}
	return all[len(all)-1]
}

// takeAll returns all statements in the block with the given keyword, and marks them as read.
func (s *statement) takeAll(keyword string) []*statement {
	for _, child := range s.byKeyword[keyword] {
		child.read = true
	}
	return s.byKeyword[keyword]
}

// take returns the last statement in the block with the given keyword, or nil. It marks earlier ones as overridden.
func (s *statement) take(keyword string) *statement {
	all := s.takeAll(keyword)
	if len(all) == 0 {
		return nil
	}
	last := len(all) - 1
	for _, earlier := range all[:last] {
		earlier.overridden = true
	}
	s.byKeyword[keyword] = all[last:]
	return all[last]
}

// takeEntries returns the entries of all list blocks with the given keyword, such as virtual_ipaddress.
func (s *statement) takeEntries(keyword string) (entries []*statement) {
	for _, list := range s.takeAll(keyword) {
		entries = append(entries, list.block...)
	}
	for _, entry := range entries {
		entry.read = true
	}
	return entries
}

// takeValue returns a value, or "" if the value or the statement is missing.
func (s *statement) takeValue(index int) string {
	if s == nil || index >= len(s.values) {
		return ""
	}
	s.valuesRead = max(s.valuesRead, index+1)
	return s.values[index]
}

func (s *statement) takeValues() []string {
	s.valuesRead = len(s.values)
	return s.values
}

// takeWords returns the keyword and the values.
func (s *statement) takeWords() []string { return append([]string{s.keyword}, s.takeValues()...) }

// takeSwitch reads a boolean setting. The keyword without a value means true, and a nil statement means false.
func (s *statement) takeSwitch() bool {
	return s != nil && !slices.Contains([]string{"no", "off", "false"}, s.takeValue(0))
}

// scope is a chain of blocks, the outermost first. Inner blocks inherit the settings of outer blocks.
type scope []*statement

// take returns the statement with the given keyword from the innermost block that has one, or nil.
func (blocks scope) take(keyword string) (found *statement) {
	for _, block := range blocks {
		if s := block.take(keyword); s != nil {
			s.takeValue(0)
			found = s
		}
	}
	return found
}

// bounds describes a numeric setting. least and most are the limits that lb.yaml allows, and fallback is keepalived's
// default, which applies if the setting is missing.
type bounds struct{ least, most, fallback int }

// number parses the first value of a statement as a number. It returns b.fallback if the statement is nil.
func (c *converter) number(s *statement, b bounds) int { return c.numberAt(s, 0, b) }

// numberAt reads a value as a number. keepalived allows fractions of seconds, which are rounded up.
func (c *converter) numberAt(s *statement, index int, b bounds) int {
	if s == nil {
		return b.fallback
	}
	text := s.takeValue(index)
	exact, err := strconv.ParseFloat(text, 64)
	whole := math.Ceil(exact)
	inRange := whole >= float64(b.least) && whole <= float64(b.most)
	if err != nil || !inRange {
		c.problems.add(s, "%q is not valid. Use a number from %d to %d", yamlfile.Shorten(text), b.least, b.most)
		return b.fallback
	}
	if whole != exact {
		c.notes.add(s, "%v is rounded up to %v", exact, whole)
	}
	return int(whole)
}
