package reason

import (
	"regexp"
	"slices"
	"strings"
)

// Sentences makes a sentence of each part that is not empty, and joins them. A command at the end gets no period, so that it
// can be copied.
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

// Continued begins each sentence of a text but the first with a capital letter.
func Continued(text string) string {
	sentences := strings.Split(text, ". ")
	for i := 1; i < len(sentences); i++ {
		sentences[i] = capitalize(sentences[i])
	}
	return strings.Join(sentences, ". ")
}

// programs are written in lower case, also at the start of a sentence.
var programs = []string{
	"conntrack", "etcd", "firewalld", "ip", "iptables", "ipvsadm", "keepalived", "kubeadm", "kubectl", "kubelet", "modprobe", "nft",
	"nftables", "systemd", "ufw",
}

// capitalize changes only an ordinary word, and no identifier such as spec.addresses, kube-proxy or n1.
func capitalize(sentence string) string {
	word, _, _ := strings.Cut(sentence, " ")
	if word == "" || strings.ContainsFunc(word, func(r rune) bool { return r < 'a' || r > 'z' }) || slices.Contains(programs, word) {
		return sentence
	}
	return strings.ToUpper(sentence[:1]) + sentence[1:]
}

// firstAdvice matches the start of a sentence that gives an order.
var firstAdvice = regexp.MustCompile(`\. (Add|Allow|Check|Correct|Create|Enable|Finish|If|Install|Label|Load|On the router,|` +
	`Recreate|Remove|Run|Set|Start|To|Uncordon|Use) `)

// WithRemedyApart is for a finding whose remedy ends its sentence, as in the message of a condition. It only divides the text,
// so nothing is lost, and no verdict depends on the words.
func (f Finding) WithRemedyApart() Finding {
	sentence, remedy := f.print()
	at := firstAdvice.FindStringIndex(sentence)
	if remedy != "" || at == nil {
		return f
	}
	return f.Reason.Quoting(sentence[:at[0]], sentence[at[0]+len(". "):])
}
