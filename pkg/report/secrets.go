package report

import (
	"regexp"
	"slices"
	"strings"
)

// removed stands in the place of what may be a password.
const removed = "REMOVED"

// secretWords are parts of the names of things that may be secret.
const secretWords = `passw|secret|token|credential|api[_-]?key|authoriz|cookie|payload|expectedReply|bodyContains`

// shortestSecret is the length from which a removed value is searched in other texts.
const shortestSecret = 6

var (
	secretName = regexp.MustCompile(`(?i)` + secretWords + `|pass$|pwd|key$|auth$`)
	// keptAnnotation matches the annotations that Fairlead reads or writes. Others may repeat a whole object,
	// as last-applied-configuration does, or the command line of a node with its token.
	keptAnnotation = regexp.MustCompile(
		`^(fairlead\.dev/|metallb\.(io|universe\.tf)/|lbipam\.cilium\.io/|io\.cilium/lb-ipam-|kube-vip\.io/|` +
			`service\.(beta\.)?kubernetes\.io/(load-balancer-source-ranges|topology-mode)$)`)
	// patterns match secrets in any text. The first group stays.
	patterns = []*regexp.Regexp{
		regexp.MustCompile(`(?s)()-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*-----|$)`),
		regexp.MustCompile(`()\beyJ[\w-]+\.[\w-]+\.[\w-]*`),         // JSON Web Tokens
		regexp.MustCompile(`(\b(?:Bearer|Basic) )[\w.~+/=-]+`),      // values of the header Authorization
		regexp.MustCompile(`(://)[^\s/@]+@`),                        // user and password in a URL
		regexp.MustCompile(`(/[^\s?"']*\?)[^\s"'}\\]*[^\s"'}\\:,]`), // the query of a URL or a path
		regexp.MustCompile(`(?i)((?:` + secretWords + `)[\w-]*(?:\\?"\s*:\s*|=|: ))(?:\\?"[^"\n]*"|'[^'\n]*'|[^\s,}]+)`),
	}
)

// secrets are the values that were removed from objects.
type secrets map[string]bool

// hide removes the secrets from a text.
func (s secrets) hide(text string) string {
	for secret := range s {
		text = strings.ReplaceAll(text, secret, removed)
	}
	for _, pattern := range patterns {
		text = pattern.ReplaceAllString(text, "${1}"+removed)
	}
	return text
}

// hideAll removes the secrets from all texts of a value of JSON.
func (s secrets) hideAll(value any) any {
	switch value := value.(type) {
	case string:
		return s.hide(value)
	case []any:
		for i := range value {
			value[i] = s.hideAll(value[i])
		}
	case map[string]any:
		for key := range value {
			value[key] = s.hideAll(value[key])
		}
	}
	return value
}

// removeFields removes the values of those fields of an object in which people keep passwords.
func (s secrets) removeFields(value any) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			s.removeFields(item)
		}
	case map[string]any:
		delete(value, "managedFields") // these two are only long
		delete(value, "images")
		for key, field := range value {
			switch key {
			case "annotations":
				annotations, _ := field.(map[string]any)
				for name := range annotations {
					if !keptAnnotation.MatchString(name) {
						s.remove(annotations, name, secretName.MatchString(name))
					}
				}
			case "env", "httpHeaders":
				s.removeValues(field)
			case "payload", "expectedReply", "bodyContains": // of health checks
				s.remove(value, key, false)
			case "command", "args":
				if !IsOwnCommand(texts(value["command"])) {
					s.remove(value, key, false)
				}
			default:
				s.removeFields(field)
			}
		}
	}
}

// removeValues removes the values from a list of names and values, except the settings of Go's runtime.
func (s secrets) removeValues(list any) {
	items, _ := list.([]any)
	for _, item := range items {
		pair, _ := item.(map[string]any)
		name, _ := pair["name"].(string)
		if pair["value"] != nil && !slices.Contains([]string{"GOMEMLIMIT", "GOMAXPROCS", "GOGC"}, name) {
			s.remove(pair, "value", secretName.MatchString(name))
		}
	}
}

// remove removes the value of a field, and with everywhere also from all later texts.
func (s secrets) remove(object map[string]any, key string, everywhere bool) {
	if text, _ := object[key].(string); everywhere && len(text) >= shortestSecret {
		s[text] = true
	}
	object[key] = removed
}

func texts(list any) (out []string) {
	items, _ := list.([]any)
	for _, item := range items {
		text, _ := item.(string)
		out = append(out, text)
	}
	return out
}

// IsOwnCommand reports whether the command of a container is a program of Fairlead. No flag of these programs
// takes a password. Nothing is known about the arguments and logs of other containers.
func IsOwnCommand(command []string) bool {
	return len(command) > 0 && slices.Contains([]string{"fairlead-speaker", "fairlead-controller"}, command[0])
}
