package bugreport

import (
	"net/netip"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
)

// shortestSecret is the minimum length of a secret value that is also redacted from other texts. Shorter values would
// match too much by accident.
const shortestSecret = 6

// secrets remembers the values that were removed from objects, and redacts them from other texts too. It never redacts
// object names or IP addresses, because many annotations with "secret" in their key hold only the name of a Secret.
type secrets struct {
	// values has the secret values by namespace. Those under the key "" are redacted in all namespaces and files.
	values map[string]map[string]bool
	names  map[string]bool // the names of all objects and of their namespaces
}

func newSecrets() *secrets {
	return &secrets{values: map[string]map[string]bool{}, names: map[string]bool{}}
}

// redactList returns the objects of a list without their secrets.
func (s *secrets) redactList(list runtime.Object) (objects []unstructured.Unstructured, err error) {
	err = meta.EachListItem(list, func(item runtime.Object) error {
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(item)
		if err != nil {
			return err
		}
		object := unstructured.Unstructured{Object: fields}
		objects = append(objects, object)
		s.names[object.GetName()], s.names[object.GetNamespace()] = true, true

		found := removeFields(fields)
		switch item.(type) {
		case *corev1.Pod, *appsv1.DaemonSet, *appsv1.Deployment:
			// The only workloads in a report are Fairlead's own. Secret values from their specs may also appear in
			// Fairlead's logs, so redact these values in all namespaces and files.
			s.remember("", found)
		default:
			// Redact only within the namespace, so that a tenant cannot choose a word that then disappears from the
			// objects of other tenants.
			s.remember(object.GetNamespace(), found)
		}
		return nil
	})

	for _, object := range objects {
		namespace := object.GetNamespace()
		replaceTexts(object.Object, func(text string) string { return s.redact(text, namespace) })
	}
	return objects, err
}

func (s *secrets) remember(namespace string, values []string) {
	for _, value := range values {
		if len(value) < shortestSecret {
			continue
		}
		if s.values[namespace] == nil {
			s.values[namespace] = map[string]bool{}
		}
		s.values[namespace][value] = true
	}
}

// redact removes secrets from a text that belongs to the given namespaces. "" stands for no namespace.
func (s *secrets) redact(text string, namespaces ...string) string {
	var values []string
	for _, scope := range slices.Compact(append([]string{""}, namespaces...)) {
		for value := range s.values[scope] {
			if strings.Contains(text, value) {
				values = append(values, value)
			}
		}
	}
	// Redact the longest value first, because it may contain a shorter one.
	slices.SortFunc(values, func(a, b string) int { return len(b) - len(a) })
	for _, value := range values {
		text = s.redactValue(text, value)
	}
	for _, pattern := range patterns {
		text = pattern.ReplaceAllString(text, "${1}"+removed)
	}
	return s.redactAssignments(text)
}

// redactValue replaces each occurrence of a value, except inside an object name or an IP address.
func (s *secrets) redactValue(text, value string) string {
	var b strings.Builder
	for from := 0; ; {
		at := strings.Index(text[from:], value)
		if at < 0 {
			return b.String() + text[from:]
		}
		start, end := from+at, from+at+len(value)
		b.WriteString(text[from:start])
		if s.inName(text, start, end) || inAddress(text, start, end) {
			b.WriteString(value)
		} else {
			b.WriteString(removed)
		}
		from = end
	}
}

// redactAssignments removes the values after words such as "password=". It skips an object name that only contains such
// a word, as in "shop/token-service: no backend".
func (s *secrets) redactAssignments(text string) string {
	var b strings.Builder
	from := 0
	for _, at := range assignment.FindAllStringSubmatchIndex(text, -1) {
		start, value, end := at[0], at[3], at[1]
		before := strings.TrimRight(text[max(0, start-longestName):start], nameLetters)
		if strings.HasSuffix(before, "/") && s.inName(text, start, start+1) && strings.HasSuffix(text[:value], ": ") {
			continue
		}
		b.WriteString(text[from:value] + removed)
		from = end
	}
	return b.String() + text[from:]
}

// These constants are the characters that can occur in an object name, an IPv4 address and an IPv6 address, and the
// maximum length of a name in Kubernetes.
const (
	nameLetters = "abcdefghijklmnopqrstuvwxyz0123456789.-"
	ipv4Letters = "0123456789."
	ipv6Letters = "0123456789abcdef:"
	longestName = 253
)

// wordAround returns the whole word that contains text[start:end]. A word is a run of the characters that the argument
// letters lists.
func wordAround(text string, start, end int, letters string) string {
	before, after := text[max(0, start-longestName):start], text[end:min(len(text), end+longestName)]
	start -= len(before) - len(strings.TrimRight(before, letters))
	end += len(after) - len(strings.TrimLeft(after, letters))
	return text[start:end]
}

// inName reports whether text[start:end] is part of a known object name, or of NAMESPACE/NAME.
func (s *secrets) inName(text string, start, end int) bool {
	for name := range strings.SplitSeq(wordAround(text, start, end, nameLetters), "/") {
		if !s.names[strings.TrimRight(name, ".")] {
			return false
		}
	}
	return true
}

// inAddress reports whether text[start:end] is part of an IP address.
func inAddress(text string, start, end int) bool {
	four, six := wordAround(text, start, end, ipv4Letters), wordAround(text, start, end, ipv6Letters)
	return slices.ContainsFunc([]string{strings.TrimSuffix(four, "."), six, strings.TrimSuffix(six, ":")}, func(word string) bool {
		_, err := netip.ParseAddr(word)
		return err == nil
	})
}
