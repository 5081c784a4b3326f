package keepalived

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// maxDepth limits the nesting of blocks, of includes and of parameters. keepalived's own blocks are four deep.
const maxDepth = 16

// parser reads the file of one host, with its includes. As in keepalived, a statement ends with its line or at a brace.
type parser struct {
	*converter
	main     File
	includes Includes
	input    *budget

	parameters map[string]string
	// continued is the name of the $NAME parameter whose definition continues on the next line, because the current
	// line ends with a backslash. Otherwise it is empty.
	continued string
	// open are the blocks around the current line, the outermost first.
	open []*statement
	// last is the statement that an opening brace would belong to.
	last *statement
	// files are the paths that are being read, the outermost first.
	files []string
}

// lineError is a fatal parse error with its file and line.
type lineError struct {
	place
	cause error
}

func (e *lineError) Error() string {
	return strings.Map(yamlfile.Printable, fmt.Sprintf("%s: %v", e.place, e.cause))
}

// parse returns a statement whose block is the whole file.
func (c *converter) parse(file File, includes Includes, input *budget) (*statement, error) {
	root := &statement{place: place{file: file.Path}}
	p := &parser{
		converter: c, main: file, includes: includes, input: input,
		parameters: map[string]string{}, open: []*statement{root},
	}
	if file.ConfigID != "" {
		p.parameters["_INSTANCE"] = file.ConfigID
	}
	if err := p.readText(file.Path, file.Text); err != nil {
		return nil, err
	}
	p.reportOpenBlocks()
	return root, nil
}

func (p *parser) reportOpenBlocks() {
	for _, block := range p.open[1:] {
		p.problems.add(block, "the block is not closed. Check that the file is complete, and add the missing }")
	}
}

func (p *parser) readText(path string, text []byte) error {
	p.input.bytes += len(text)
	if err := p.input.err(); err != nil {
		return fmt.Errorf("%s: the input is too large: %w", path, err)
	}

	p.files = append(p.files, path)
	at := place{file: path}
	for line := range strings.Lines(string(yamlfile.ToUTF8(text))) {
		at.line++
		err := p.readLine(at, cutComment(line), 0)
		if _, located := errors.AsType[*lineError](err); located {
			return err
		}
		if err != nil {
			return &lineError{at, err}
		}
	}

	p.files = p.files[:len(p.files)-1]
	return nil
}

var (
	conditionPattern = regexp.MustCompile(`^@(\^?)(\S*)\s*(.*)`)
	includePattern   = regexp.MustCompile(`^include[rmwba]?\s+(.*)`)
	// templatePattern matches the placeholders of Jinja, Go, ERB and envsubst before any quote, and keepalived's
	// predefined parameters anywhere.
	templatePattern = regexp.MustCompile(`^[^"]*(\{\{|\{%|<%|\$\{)|\$\{_(PWD|INSTANCE|RANDOM|ENV)`)
)

// readLine parses one line, from which the comment has already been removed. depth counts the nested $NAME parameter
// substitutions that produced the line.
func (p *parser) readLine(at place, line string, depth int) error {
	if err := p.input.err(); err != nil {
		return fmt.Errorf("the input is too large: %w", err)
	}
	if p.continued != "" {
		p.define(p.continued, p.parameters[p.continued]+"\n"+line)
		return nil
	}

	line, err := p.applyCondition(line)
	if err != nil {
		return err
	}
	if match := definitionPattern.FindStringSubmatch(line); match != nil {
		p.define(match[1], match[2])
		return nil
	}
	if replaced := p.substitute(line); replaced != line {
		return p.readSubstituted(at, replaced, depth+1)
	}

	if strings.HasPrefix(line, "~") {
		return errors.New("~SEQ and ~LST are not supported. Replace them with the lines that they expand to")
	}
	if templatePattern.MatchString(line) {
		return errors.New("the line contains an unresolved template placeholder. " +
			"Convert the rendered file instead, or replace the placeholder with its value")
	}
	if match := includePattern.FindStringSubmatch(line); match != nil {
		return p.include(&statement{place: at, keyword: "include"}, strings.Trim(match[1], `"`))
	}

	return p.readPieces(at, passwordPattern.ReplaceAllString(line, "${1} hidden${2}"))
}

// passwordPattern matches an auth_pass line, in which the password extends up to any closing braces. The conversion
// does not need the password, so the parser drops it. Then no message can reveal it, even if a missing brace has put
// the line into another block.
var passwordPattern = regexp.MustCompile(`^([^"']*?\bauth_pass)[\s=:]+[^\s{].*?(\s\}.*|\}+)?$`)

// readPieces reads the statements and braces of a line.
func (p *parser) readPieces(at place, line string) error {
	for _, piece := range piecePattern.FindAllString(line, -1) {
		if err := p.readPiece(at, strings.TrimSpace(piece)); err != nil {
			return err
		}
	}
	return nil
}

// applyCondition removes @ID or @^ID from the start of a line. The result is empty if the line is for other hosts.
func (p *parser) applyCondition(line string) (string, error) {
	match := conditionPattern.FindStringSubmatch(line)
	if match == nil {
		return line, nil
	}
	if p.main.ConfigID == "" {
		return "", errors.New("the line starts with @, so it applies only to certain hostnames. " +
			"Pass the file once for each host, and add --config-ids NAME,NAME")
	}
	negated := match[1] != ""
	named := match[2] == p.main.ConfigID
	if named == negated {
		return "", nil
	}
	return match[3], nil
}

// readPiece reads a brace or a statement.
func (p *parser) readPiece(at place, piece string) error {
	switch piece {
	case "":
	case "{":
		if p.last == nil {
			return errors.New("there is no keyword before {. Add the keyword, or remove the brace")
		}
		if len(p.open) > maxDepth {
			return fmt.Errorf("blocks are nested more than %d levels deep. Check for missing closing braces", maxDepth)
		}
		if takesValue := valueCounts[p.last.keyword][0] > 0; takesValue && p.last.keyword != "real_server" {
			p.reject(p.last, "this keyword takes a value, not a block. Remove the braces")
		}

		p.last.hasBraces = true
		p.open = append(p.open, p.last)
		p.last = nil
	case "}":
		p.last = nil
		if len(p.open) == 1 && p.fragments {
			return errors.New("} has no matching opening brace. Remove it")
		}
		if len(p.open) == 1 {
			p.notes.add(&statement{place: at, keyword: piece}, "this brace has no matching opening brace and is ignored, as in keepalived")
			return nil
		}
		p.open = p.open[:len(p.open)-1]
	default:
		return p.readStatement(at, piece)
	}
	return nil
}

// commandPattern matches the statements whose value is a command. Single quotes are special only in these statements.
var commandPattern = regexp.MustCompile(`^(script|notify\w*)\s`)

func (p *parser) readStatement(at place, text string) error {
	quotes := `"`
	if commandPattern.MatchString(text) {
		quotes = `"'`
	}
	words, err := splitWords(text, quotes)
	if err != nil {
		return err
	}

	p.input.values += len(words)
	if err := p.input.err(); err != nil {
		return fmt.Errorf("the input is too large: %w", err)
	}

	if p.fragments {
		p.addSettings(at, words)
		return nil
	}

	block := p.open[len(p.open)-1]
	p.last = &statement{place: at, order: p.input.values, keyword: words[0], values: words[1:]}
	if blocks, isLimited := onlyIn[p.last.keyword]; isLimited {
		p.last.misplaced = !slices.Contains(blocks, block.keyword)
	}
	block.add(p.last)
	return nil
}
