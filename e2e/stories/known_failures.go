package stories

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
)

const (
	// A story with one cause is ordinary, and the product must pass it.
	knownCausesLeast = 2
	knownMost        = 10
)

// KnownFailures has the names of the files with known failures, by their signatures.
type KnownFailures map[string]string

var brokenPromise = regexp.MustCompile(`(?m)^# Broken promise "(\w+)"`)

// ReadKnownFailures reads the reports in a folder. A long list and an ordinary story are errors.
func ReadKnownFailures(folder string) (KnownFailures, error) {
	files, err := filepath.Glob(filepath.Join(folder, "*.txtar"))
	if err != nil {
		return nil, err
	}
	if len(files) > knownMost {
		return nil, fmt.Errorf("%s has %d known failures: mend some, so that %d remain", folder, len(files), knownMost)
	}
	known := KnownFailures{}
	for _, file := range files {
		if err := known.add(file); err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
	}
	return known, nil
}

func (k KnownFailures) add(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	story, err := Parse(text)
	if err != nil {
		return err
	}
	promise := brokenPromise.FindSubmatch(text)
	if promise == nil || len(story.causes()) < knownCausesLeast {
		return fmt.Errorf("a known failure needs the first line of its report, and at least %d causes", knownCausesLeast)
	}
	k[signature(story, string(promise[1]))] = filepath.Base(file)
	return nil
}

// Find returns the file in which the same kinds of causes break the same promise as in a shrunk story, or "".
func (k KnownFailures) Find(story Story, verdict Verdict) string {
	return k[signature(story, verdict.Promise)]
}

func signature(story Story, promise string) string {
	var causes []string
	for _, e := range story.causes() {
		causes = append(causes, e.Kind)
	}
	slices.Sort(causes)
	return fmt.Sprint(story.Site.Announce, causes, promise)
}
