package keepalived

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// The keepalived.conf fragments in an alive.yaml differ from a real keepalived.conf in three ways. YAML may join their
// lines, so a line may have several settings. They cannot use includes or parameters. And a line that keepalived would
// ignore is an error, because fairlead-lb runs directly from this file, and a reload must reject a misspelt setting.

// parseFragment parses the keepalived.conf fragment in a field of alive.yaml, and returns it as the block of a
// statement.
func (c *converter) parseFragment(path string, text lbyaml.Text) *statement {
	root := &statement{place: place{path, text.LineOf(1)}}
	if word := keywordInComment(text); word != "" {
		c.problems.addAt(root.place, word+" is commented out, because YAML joined the lines of this value. "+
			"Use a literal block (|), and put the comment on its own line")
	}
	p := &parser{converter: c, input: &budget{}, open: []*statement{root}}
	for i, line := range strings.Split(text.Value, "\n") {
		at := place{path, text.LineOf(i + 1)}
		if err := p.readPieces(at, cutComment(line)); err != nil {
			c.problems.addAt(at, err.Error())
		}
	}
	p.reportOpenBlocks()
	return root
}

// keywordInComment returns a keyword that appears inside a comment of a single-line fragment, or "". This happens if
// YAML joined the fragment's lines, so that the comment swallows the settings after it.
func keywordInComment(text lbyaml.Text) string {
	value := strings.TrimSpace(text.Value)
	comment := strings.IndexAny(value, "#!")
	if !text.OneLine || comment < 0 || strings.Contains(value, "\n") {
		return ""
	}
	for word := range strings.FieldsSeq(value[comment:]) {
		if _, isKeyword := valueCounts[word]; isKeyword {
			return word
		}
	}
	return ""
}

// addSettings splits the words of a line into statements, and adds them to the open blocks.
func (p *parser) addSettings(at place, words []string) {
	for i, word := range words {
		if i > 0 && p.last.acceptsValue(word) {
			p.last.values = append(p.last.values, word)
			continue
		}
		p.last = &statement{place: at, keyword: word}
		p.blockFor(word).add(p.last)
	}
}

// blockFor returns the open block to which a keyword belongs. That is not always the innermost block, because existing
// alive.yaml files may nest a setting more deeply than keepalived allows.
func (p *parser) blockFor(keyword string) *statement {
	innermost := len(p.open) - 1
	isAboutPage := slices.Contains([]string{"path", "status_code", "virtualhost"}, keyword)
	switch {
	case keyword == "weight" || keyword == "ops":
		return p.open[0]
	case p.open[innermost].keyword == "url" && !isAboutPage:
		return p.open[innermost-1]
	}
	return p.open[innermost]
}

// acceptsValue reports whether a word can be a value of the statement. Otherwise the word begins another statement.
func (s *statement) acceptsValue(word string) bool {
	limits, special := valueCounts[s.keyword]
	if !special {
		limits = [2]int{1, 1}
	}
	required, allowed := limits[0], limits[1]
	return len(s.values) < required || (len(s.values) < allowed && optionalValue.MatchString(word))
}

// suggestKeyword returns the advice for an unknown keyword, which names a similar keyword if there is one.
func suggestKeyword(word string) string {
	known := slices.Sorted(maps.Keys(valueCounts))
	isSimilar := func(keyword string) bool { return viprequest.Similar(word, keyword) }
	if slices.Contains(known, word) || !slices.ContainsFunc(known, isSimilar) {
		return "check the spelling of the keyword and the braces before it, or remove the line"
	}
	return viprequest.Suggest(word, known)
}

// valueCounts has the minimum and the maximum number of values of keywords. Other keywords have one value.
var valueCounts = map[string][2]int{
	"lb_algo": {1, 1}, "lvs_sched": {1, 1}, "protocol": {1, 1}, "quorum": {1, 1},
	"delay_loop": {1, 1}, "connect_timeout": {1, 1}, "connect_port": {1, 1}, "retry": {1, 1},
	"nb_get_retry": {1, 1}, "delay_before_retry": {1, 1}, "virtualhost": {1, 1}, "path": {1, 1},
	"lb_kind": {1, 9}, "lvs_method": {1, 9}, "sorry_server_lvs_method": {1, 9},
	"sorry_server": {1, 2}, "real_server": {1, 2}, "status_code": {1, 99}, "regex_stack": {2, 2},
	"persistence_timeout": {0, 1}, "inhibit_on_failure": {0, 1}, "alpha": {0, 1},
	"smtp_alert": {0, 1}, "log_all_failures": {0, 1}, "fast_recovery": {0, 1},
	"omega": {}, "ops": {}, "ha_suspend": {}, "hashed": {}, "enable_sni": {}, "tls_compliant": {},
	"sorry_server_inhibit": {}, "regex_no_match": {}, "url": {},
	"flag-1": {}, "flag-2": {}, "flag-3": {}, "sh-port": {}, "sh-fallback": {}, "mh-port": {},
	"mh-fallback": {},
	"TCP_CHECK":   {}, "UDP_CHECK": {}, "HTTP_GET": {}, "SSL_GET": {}, "MISC_CHECK": {},
	"SMTP_CHECK": {}, "DNS_CHECK": {}, "BFD_CHECK": {}, "PING_CHECK": {}, "FILE_CHECK": {},
}

// optionalValue matches the words that count as an optional value of a keyword, and not as the next keyword: numbers,
// booleans, and tunnel options.
var optionalValue = regexp.MustCompile(
	`^([0-9].*|yes|no|on|off|true|false|type|ipip|gre|gue|port|nocsum|csum|remcsum)$`)
