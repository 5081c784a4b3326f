package keepalived

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
	"github.com/fairlead/fairlead/pkg/model"
)

// maxPlaces limits how many locations one message lists.
const maxPlaces = 8

// place is a line of a file.
type place struct {
	file string
	line int
}

func (p place) String() string { return fmt.Sprintf("%s, line %d", p.file, p.line) }

// findings collects messages with their locations. The files of several hosts are mostly alike, so a message that
// occurs in several places is printed once, with its locations.
type findings struct {
	texts  []string
	places map[string][]string // the locations of each message
	seen   map[finding]bool
	all    []finding
}

type finding struct {
	place
	text string
}

func (f *findings) add(s *statement, format string, args ...any) {
	f.addAt(s.place, yamlfile.Shorten(s.keyword)+": "+fmt.Sprintf(format, args...))
}

func (f *findings) addAt(at place, text string) {
	if f.seen[finding{at, text}] {
		return
	}
	if f.seen == nil {
		f.seen = map[finding]bool{}
		f.places = map[string][]string{}
	}
	if f.places[text] == nil {
		f.texts = append(f.texts, text)
	}
	f.seen[finding{at, text}] = true
	f.all = append(f.all, finding{at, text})
	f.places[text] = append(f.places[text], at.String())
}

func (f *findings) lines() (lines []string) {
	for _, text := range f.texts {
		line := model.JoinFew(f.places[text], "; ", maxPlaces, len(f.places[text])) + ": " + text
		lines = append(lines, strings.Map(yamlfile.Printable, line))
	}
	return lines
}

// asError returns nil if there are no findings.
func (f *findings) asError() error {
	if len(f.texts) == 0 {
		return nil
	}
	return errors.New(strings.Join(f.lines(), "\n"))
}

// reject records a problem for a statement that cannot be converted. It also marks the statement as reported, so that
// the function reportUnread adds no second message about the statement or its block.
func (c *converter) reject(s *statement, format string, args ...any) {
	s.reported = true
	c.problems.add(s, format, args...)
}

// skip adds a note that a statement is not converted. It also marks the statement as reported, so that the function
// reportUnread adds no second message about the statement or its block.
func (c *converter) skip(s *statement, why string) {
	s.reported = true
	c.notes.add(s, "%s", why)
}

// reportUnread adds a note or a problem for each statement in a block that the conversion has not read. The messages do
// not quote values, because those may be passwords.
func (c *converter) reportUnread(parent *statement) {
	for _, s := range parent.block {
		switch {
		case s.reported:
		case s.overridden:
			c.notes.add(s, "ignored because a later line overrides it")
		case s.read:
			if s.valuesRead < len(s.values) {
				c.notes.add(s, "the line has extra values, starting at word %d. They are not converted, "+
					"and keepalived also ignores them", s.valuesRead+2)
			}
			c.reportUnread(s)
		case s.misplaced && s.keyword == "nb_get_retry" && !c.fragments:
			// keepalived ignores nb_get_retry outside HTTP checks. Most tutorials put it in a TCP_CHECK anyway, so list
			// it among the harmless keywords instead of adding a separate note.
			c.noteHarmless(s.keyword)
		case s.misplaced:
			c.reportUnknown(parent, s)
		case unsupported[s.keyword] != "" && c.fragments:
			c.problems.add(s, "this setting is not supported in alive.yaml. Remove it. If you switch to lb.yaml, note that %s", unsupported[s.keyword])
		case unsupported[s.keyword] != "":
			c.problems.add(s, "%s", unsupported[s.keyword])
		case different[s.keyword] != "":
			c.leaveOut(s, different[s.keyword])
		case unneeded[s.keyword] != "":
			c.leaveOut(s, unneeded[s.keyword])
		case parent.keyword == "global_defs" && len(s.block) == 0:
			c.leaveOut(s, aboutKeepalived)
		default:
			c.reportUnknown(parent, s)
		}
	}
}

// reportUnknown reports a keyword that keepalived does not recognize. keepalived skips only the line with that keyword.
// For a single line that is harmless, so it only gets a note. But if the line opens a block, keepalived misreads the
// block's contents, so an unknown block may be reported as a problem.
func (c *converter) reportUnknown(parent, s *statement) {
	if c.fragments {
		c.problems.add(s, "unknown or misplaced keyword, %s", suggestKeyword(s.keyword))
		return
	}
	isNested := parent.keyword != ""
	hidesBlocks := slices.ContainsFunc([]string{"vrrp_instance", "vrrp_script", "vrrp_sync_group", "virtual_server"}, s.has)
	if (s.hasBraces && isNested) || hidesBlocks {
		c.problems.add(s, "keepalived does not recognize this block here, so it misreads the lines that follow. "+
			"Check the spelling of the keyword and the braces before it")
		return
	}
	c.notes.add(s, "this keyword is unknown or in the wrong block, so it is not converted. keepalived also ignores it")
}
