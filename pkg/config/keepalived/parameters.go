package keepalived

import (
	"errors"
	"regexp"
	"strings"
)

// The forms of keepalived.conf(5), "Parameter substitution".
var (
	definitionPattern = regexp.MustCompile(`^\$([A-Za-z_]\w*)=\s*(.*)`)
	parameterPattern  = regexp.MustCompile(`\$\{(\w+)\}|\$(\w+)([\s,)]|$)`)
)

// define sets a parameter. A backslash at the end continues the value in the next line.
func (p *parser) define(name, value string) {
	value, continues := strings.CutSuffix(value, `\`)
	p.input.spend(value)
	p.parameters[name] = strings.TrimSpace(value)
	p.continued = ""
	if continues {
		p.continued = name
	}
}

// substitute replaces the defined parameters of a line, until the input has reached its limit.
func (p *parser) substitute(line string) string {
	return parameterPattern.ReplaceAllStringFunc(line, func(use string) string {
		match := parameterPattern.FindStringSubmatch(use)
		value, defined := p.parameters[match[1]+match[2]]
		if !defined || p.input.err() != nil {
			return use
		}
		p.input.spend(value)
		return value + match[3]
	})
}

// readSubstituted reads the lines that a substitution has made of one line.
func (p *parser) readSubstituted(at place, text string, depth int) error {
	if depth > maxDepth {
		return errors.New("a $NAME parameter is defined in terms of itself, so it cannot be expanded. Correct its definition")
	}
	for line := range strings.Lines(text) {
		if err := p.readLine(at, strings.TrimSpace(line), depth); err != nil {
			return err
		}
	}
	return nil
}
