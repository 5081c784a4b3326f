package reason

import (
	"regexp"
	"slices"
	"strings"
)

// Sentences turns each non-empty part into a capitalized sentence, and joins them. If the text ends with a command, it
// gets no final period, so that the command can be copied.
func Sentences(parts ...string) string {
	var all []string
	for _, part := range parts {
		part = strings.TrimSuffix(part, ".")
		if part != "" {
			all = append(all, capitalize(part))
		}
	}
	text := Continued(strings.Join(all, ". "))
	text = strings.ReplaceAll(text, "?. ", "? ")
	if last := text[strings.LastIndex(text, ". ")+1:]; text == "" || strings.HasSuffix(text, "?") || strings.Contains(last, "run: ") {
		return text
	}
	return text + "."
}

// Continued capitalizes every sentence of a text except the first.
func Continued(text string) string {
	sentences := strings.Split(text, ". ")
	for i := 1; i < len(sentences); i++ {
		sentences[i] = capitalize(sentences[i])
	}
	return strings.Join(sentences, ". ")
}

// programs lists the names that stay in lower case even at the start of a sentence.
var programs = []string{
	"conntrack", "etcd", "firewalld", "ip", "iptables", "ipvsadm", "keepalived", "kubeadm", "kubectl", "kubelet", "modprobe", "nft",
	"nftables", "systemd", "ufw",
}

// capitalize capitalizes the first word of a sentence, unless it is a program name or an identifier such as
// spec.addresses, kube-proxy or n1.
func capitalize(sentence string) string {
	word, _, _ := strings.Cut(sentence, " ")
	if word == "" || strings.ContainsFunc(word, func(r rune) bool { return r < 'a' || r > 'z' }) || slices.Contains(programs, word) {
		return sentence
	}
	return strings.ToUpper(sentence[:1]) + sentence[1:]
}

// firstAdvice matches the start of a sentence that gives advice, which is where a remedy begins.
var firstAdvice = regexp.MustCompile(`\. (Add|Allow|Check|Correct|Create|Enable|Finish|If|Install|Label|Load|On the router,|` +
	`Recreate|Remove|Request|Run|Set|Start|To|Uncordon|Use) `)

// WithRemedyApart splits a finding whose text contains both cause and remedy, such as a condition's message, into
// Sentence and Remedy. The split is a heuristic, which is safe because no text is lost and no decision depends on the
// result.
func (f Finding) WithRemedyApart() Finding {
	sentence, remedy := f.print()
	at := firstAdvice.FindStringIndex(sentence)
	if remedy != "" || at == nil {
		return f
	}
	return f.Reason.Quoting(sentence[:at[0]], sentence[at[0]+len(". "):])
}
