package bugreport

import (
	"regexp"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

// removed replaces each value that may be a password.
const removed = "REMOVED"

// secretWords is a regular expression for the words that mark a field, variable or annotation as possibly secret.
const secretWords = `passw|passphrase|secret|token|credential|(?:api|access|private)[_-]?key|authoriz|cookie|payload|` +
	`expectedReply|bodyContains`

var (
	secretName = regexp.MustCompile(`(?i)` + secretWords + `|pass$|pwd|key$|auth$`)
	// harmlessName matches the keys of fields and annotations that look secret to the pattern secretName but whose
	// value is only a name, such as topologyKey. Their values are not redacted.
	harmlessName = regexp.MustCompile(`^(key|topologyKey|secretName)$|(/share|[/-]sharing)-key$`)
	// mapping matches a ConfigMap value that maps an address to a Service. Such a value is kept whatever its key is.
	mapping = regexp.MustCompile(`^\s*[0-9a-fA-F]*[.:][0-9a-fA-F.:]+\s*=`)
	// keptAnnotation matches the annotations that Fairlead reads or writes. The values of all others are removed,
	// because they may contain a whole object (last-applied-configuration), or a node's command line with its token.
	keptAnnotation = regexp.MustCompile(
		`^(fairlead\.dev/|metallb\.(io|universe\.tf)/|lbipam\.cilium\.io/|io\.cilium/lb-ipam-|kube-vip\.io/|` +
			`service\.(beta\.)?kubernetes\.io/(load-balancer-source-ranges|topology-mode)$)`)
	// patterns match secrets in any text. The first capture group is kept, and the rest of the match is replaced.
	patterns = []*regexp.Regexp{
		// A PEM private key. If the END line is missing, the match stops after the base64 data, so that it does not
		// swallow the rest of a log.
		regexp.MustCompile(`()-----BEGIN [A-Z ]*PRIVATE KEY-----(?:(?:\s|\\+[nr])*(?:(?:Proc-Type|DEK-Info): [\w,-]+|[\w+/=]+))*` +
			`(?:(?:\s|\\+[nr])*-----END [A-Z ]*-----)?`),
		regexp.MustCompile(`()\beyJ[\w-]+\.[\w-]+\.[\w-]*`),         // JSON Web Tokens
		regexp.MustCompile(`(\b(?:Bearer|Basic) )[\w.~+/=-]+`),      // values of the header Authorization
		regexp.MustCompile(`(://)[^\s/@]+@`),                        // user and password in a URL
		regexp.MustCompile(`(/[^\s?"']*\?)[^\s"'}\\]*[^\s"'}\\:,]`), // the query of a URL or a path
	}
	// assignment matches a secret's name followed by its value, as in password=VALUE. The first capture group is the
	// name with the separator, and is kept.
	assignment = regexp.MustCompile(`(?i)((?:(?:` + secretWords + `)[\w-]*|\b(?:pass|pwd))(?:\\?["']\s*:\s*| ?= ?|: +))` +
		`(?:\\?"[^"\n]*"|'[^'\n]*'|[^\s,}]+)`)
)

// removeFields walks a JSON value, and redacts the fields that commonly hold passwords. It returns the removed values,
// so that they can be redacted from other texts too.
func removeFields(value any) (found []string) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			found = append(found, removeFields(item)...)
		}
	case map[string]any:
		// managedFields and images are not secret, but are long and of no use in a report.
		delete(value, "managedFields")
		delete(value, "images")
		for key := range value {
			found = append(found, removeField(value, key)...)
		}
	}
	return found
}

func removeField(object map[string]any, key string) (found []string) {
	switch key {
	case "annotations":
		annotations, _ := object[key].(map[string]any)
		for name := range annotations {
			found = append(found, removeIfSecret(annotations, name)...)
			if !keptAnnotation.MatchString(name) {
				annotations[name] = removed
			}
		}
	case "labels", "matchLabels", "data":
		// The keys of these maps are chosen by users and are not API field names. So redact an entry only if its key
		// suggests a secret, and do not apply the other cases of this switch to it.
		entries, _ := object[key].(map[string]any)
		for name := range entries {
			found = append(found, removeIfSecret(entries, name)...)
		}
	case "env", "httpHeaders":
		return removeValues(object[key])
	case "payload", "expectedReply", "bodyContains", "binaryData":
		// payload, expectedReply and bodyContains are health check fields, which may contain credentials.
		object[key] = removed
	case "command", "args":
		// Keep the command line only if it runs one of Fairlead's programs. If the field command is missing or
		// malformed, assume that the container runs another program.
		command, _, _ := unstructured.NestedStringSlice(object, "command")
		if !IsOwnCommand(command) {
			object[key] = removed
		}
	default:
		return append(removeIfSecret(object, key), removeFields(object[key])...)
	}
	return found
}

// removeIfSecret redacts object[key] if the key's name suggests a secret, and returns the removed value.
func removeIfSecret(object map[string]any, key string) []string {
	text, _ := object[key].(string)
	if text == "" || !secretName.MatchString(key) {
		return nil
	}
	if harmlessName.MatchString(key) || mapping.MatchString(text) {
		return nil
	}
	object[key] = removed
	return []string{text}
}

// removeValues redacts all values in a list of name and value pairs, such as env, except the Go runtime's settings. It
// returns the values whose names suggest a secret.
func removeValues(list any) (found []string) {
	items, _ := list.([]any)
	for _, item := range items {
		pair, _ := item.(map[string]any)
		name, _ := pair["name"].(string)
		text, _ := pair["value"].(string)
		if text == "" || slices.Contains([]string{"GOMEMLIMIT", "GOMAXPROCS", "GOGC"}, name) {
			continue
		}
		pair["value"] = removed
		if secretName.MatchString(name) {
			found = append(found, text)
		}
	}
	return found
}

// replaceTexts applies replace to every string value in a decoded JSON value.
func replaceTexts(value any, replace func(string) string) any {
	switch value := value.(type) {
	case string:
		return replace(value)
	case []any:
		for i := range value {
			value[i] = replaceTexts(value[i], replace)
		}
	case map[string]any:
		for key := range value {
			value[key] = replaceTexts(value[key], replace)
		}
	}
	return value
}

// IsOwnCommand reports whether a container runs one of Fairlead's programs. None of their flags takes a password, so a
// report may include their arguments and logs. Those of other containers may contain anything.
func IsOwnCommand(command []string) bool {
	return len(command) > 0 && slices.Contains([]string{"fairlead-speaker", "fairlead-controller"}, command[0])
}
