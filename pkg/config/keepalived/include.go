package keepalived

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// configDirectory is where hosts have their keepalived.conf.
const configDirectory = "/etc/keepalived/"

// maxPatterns limits the patterns that the braces of one include stand for.
const maxPatterns = 1000

// include reads the files that match a pattern, in the place of a statement.
func (p *parser) include(s *statement, pattern string) error {
	patterns, err := p.expandBraces(pattern)
	if err != nil {
		return err
	}
	for _, pattern := range patterns {
		names, err := p.findFiles(s.file, pattern)
		if err != nil {
			return fmt.Errorf("include %s: %w", yamlfile.Shorten(pattern), err)
		}
		if len(names) == 0 {
			p.problems.add(s, "no file matches %s. Copy the included files from the host, or remove the line "+
				"if there are none", yamlfile.Shorten(pattern))
		}
		for _, name := range names {
			if path.IsAbs(pattern) {
				p.notes.add(s, "read the file %s", name)
			}
			if err := p.readFile(name); err != nil {
				return err
			}
		}
	}
	return nil
}

// findFiles resolves a pattern of the file from. People convert copies of /etc/keepalived, so a path in that directory is
// first tried beside the host's main file.
func (p *parser) findFiles(from, pattern string) ([]string, error) {
	if !path.IsAbs(pattern) {
		return p.glob(beside(from, pattern))
	}
	if relative, ok := strings.CutPrefix(pattern, configDirectory); ok {
		names, err := p.glob(beside(p.main.Path, relative))
		if err != nil || len(names) > 0 {
			return names, err
		}
	}
	return p.glob(pattern)
}

var wildcardPattern = regexp.MustCompile(`[*?[\\]`)

// beside returns a pattern for the directory of a file.
func beside(file, pattern string) string {
	return path.Join(wildcardPattern.ReplaceAllString(path.Dir(file), `\$0`), pattern)
}

// glob leaves hidden files out, as glob(3) does.
func (p *parser) glob(pattern string) ([]string, error) {
	names, err := p.includes.Glob(pattern)
	p.input.spend(names...)
	if isHidden(pattern) {
		return names, err
	}
	return slices.DeleteFunc(names, isHidden), err
}

func isHidden(name string) bool { return strings.HasPrefix(path.Base(name), ".") }

func (p *parser) readFile(name string) error {
	if slices.Contains(p.files, name) || len(p.files) > maxDepth {
		return fmt.Errorf("%s includes itself. Change the include pattern", name)
	}
	info, err := p.includes.Stat(name)
	if err != nil {
		return fmt.Errorf("include: %w", err)
	}
	if info.IsDir() {
		return nil
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file. Change the include pattern", name)
	}
	file, err := p.includes.Open(name)
	if err != nil {
		return fmt.Errorf("include: %w", err)
	}
	defer func() { _ = file.Close() }() // nothing was written
	text, err := lbyaml.FileLimit.Load(file)
	if err != nil {
		return fmt.Errorf("include: %w", err)
	}
	return p.readText(name, text)
}

var alternativesPattern = regexp.MustCompile(`^(.*?)\{([^{}]*)\}(.*)`)

// expandBraces turns "{a,b}.conf" into "a.conf" and "b.conf".
func (p *parser) expandBraces(pattern string) (done []string, err error) {
	queue := []string{pattern}
	for i := 0; i < len(queue); i++ {
		match := alternativesPattern.FindStringSubmatch(queue[i])
		if match == nil {
			done = appendNew(done, queue[i])
			continue
		}
		for alternative := range strings.SplitSeq(match[2], ",") {
			expanded := match[1] + alternative + match[3]
			p.input.spend(expanded)
			if len(queue) > maxPatterns || p.input.err() != nil {
				return nil, fmt.Errorf("include %s expands to too many patterns. Use a wildcard instead", yamlfile.Shorten(pattern))
			}
			queue = append(queue, expanded)
		}
	}
	return done, nil
}

// appendNew appends an entry that the list does not have yet.
func appendNew[T comparable](list []T, entry T) []T {
	if slices.Contains(list, entry) {
		return list
	}
	return append(list, entry)
}
