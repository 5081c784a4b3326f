package keepalived

import (
	"maps"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// noteLines returns all notes, beginning with what the user must do. The notes that most files get share two lines, so that
// the specific ones stand out.
func (c *converter) noteLines() []string {
	rows := append([]string{"any instance"}, c.differences...)
	general := "Before you migrate, allow UDP port 7476 only between the hosts, and run fairlead-lb check on each host. " +
		"These rows of docs/reference/keepalived.md#differences apply to your configuration: " + strings.Join(rows, ", ")
	lines := slices.Concat(c.advice.lines(), []string{general}, c.notes.lines())
	if len(c.needless) > 0 {
		keywords := strings.Join(slices.Sorted(maps.Keys(c.needless)), ", ")
		lines = append(lines, "Omitted because fairlead-lb does not need them: "+strings.Map(yamlfile.Printable, keywords))
	}
	return lines
}

// leaveOut names a keyword that lb.yaml does not need. The log of an alive.yaml has no shared lines, and says why.
func (c *converter) leaveOut(s *statement, why string) {
	switch {
	case c.fragments:
		c.notes.add(s, "ignored because %s", why)
	case different[s.keyword] != "":
		c.differs(s.keyword)
	default:
		c.noteHarmless(s.keyword)
	}
}

func (c *converter) noteHarmless(keyword string) {
	if c.needless == nil {
		c.needless = map[string]bool{}
	}
	c.needless[yamlfile.Shorten(keyword)] = true
}
