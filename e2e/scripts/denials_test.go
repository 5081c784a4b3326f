package scripts

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A denial is a step that starts with "!". It passes whenever its command fails, which a typo also causes.
// The checks in this file make sure that each denial could have failed.

// checkNegatedPatterns returns an error for each alternative in a pattern of "! stdout" that is invalid, or matches nothing
// that the scripts have printed. Each error starts with a line number.
func checkNegatedPatterns(script string, printed map[string]bool) (errs []error) {
	for i, line := range strings.Split(script, "\n") {
		pattern, isDenial := strings.CutPrefix(strings.Join(strings.Fields(line), " "), "! stdout ")
		if !isDenial {
			continue
		}
		for _, alternative := range alternativesOf(strings.Trim(pattern, "'")) {
			compiled, err := regexp.Compile("(?m)" + alternative)
			if err != nil {
				errs = append(errs, fmt.Errorf("%d: %w", i+1, err))
			} else if !matchesAny(compiled, printed) {
				errs = append(errs, fmt.Errorf("%d: no script prints anything that matches %q, so this denial cannot fail. "+
					"Correct the pattern, or let a script print such a text", i+1, alternative))
			}
		}
	}
	return errs
}

// alternativesOf splits a pattern at each "|". A pattern with a group stays whole, because its parts would be invalid.
func alternativesOf(pattern string) []string {
	if strings.Contains(pattern, "(") {
		return []string{pattern}
	}
	return strings.Split(pattern, "|")
}

func matchesAny(pattern *regexp.Regexp, texts map[string]bool) bool {
	for text := range texts {
		if pattern.MatchString(text) {
			return true
		}
	}
	return false
}

// exists returns an error if the API server does not have an object. If it never had the object, the name is probably
// misspelled, and the script fails even if it expects the error.
func (p *scriptRun) exists(k objectKey) error {
	_, err := p.store.get(k)
	if !slices.ContainsFunc(p.store.changesSince(0), func(c storeChange) bool { return c.objectKey == k }) {
		p.locked(func() {
			p.failures = append(p.failures, fmt.Errorf("the object %v has never existed: check its name", k))
		})
	}
	return err
}

func TestADenialThatCannotFailIsReported(t *testing.T) {
	printed := map[string]bool{"first line\nNodeDead n1\n": true}
	for line, want := range map[string]int{
		"! stdout NodeDead":           0,
		"! stdout '^NodeDead n1$'":    0,
		"stdout NodeDaed":             0,
		"! stdout NodeDaed":           1,
		"! stdout 'NodeDead|NodeUp'":  1,
		"! stdout 'Node(Dead|Alive)'": 0,
		"! stdout 'NodeDead['":        1,
	} {
		if errs := checkNegatedPatterns(line, printed); len(errs) != want {
			t.Errorf("%s: got the errors %v, want %d", line, errs, want)
		}
	}
}
