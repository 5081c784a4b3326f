package keepalived

import (
	"fmt"
	"regexp"
	"strings"
)

// These patterns match the definition and the use of a parameter. See "Parameter substitution" in keepalived.conf(5).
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

// substitute replaces the defined $NAME parameters in a line with their values. It stops once the input is too large.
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

// readSubstituted parses a line after substitution. A parameter's value may have turned it into several lines.
func (p *parser) readSubstituted(at place, text string, depth int) error {
	if depth > maxDepth {
		return fmt.Errorf("a $NAME parameter is defined in terms of itself, or of a chain of more than %d others. Correct its definition", maxDepth)
	}
	for line := range strings.Lines(text) {
		if err := p.readLine(at, strings.TrimSpace(line), depth); err != nil {
			return err
		}
	}
	return nil
}
