package nftables

import (
	"errors"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// In a user namespace, such as an unprivileged container, newer kernels refuse every rule that writes into a header
// (net/netfilter/nft_payload.c, nft_payload_set_init). IPVS is out of reach there, too. Most of these rules serve
// IPVS, and NAT still works. So such a node gets the table without them.

// Rewrites reports whether the table has its rules that write into headers.
func (t *table) Rewrites() bool { return !t.layout.readOnly }

// adapt asks the kernel to validate some parts, and leaves out the rules that it permits only to the host.
func (t *table) adapt(parts []string) error {
	refused := t.build(content{parts: parts}, rehearse)
	if !errors.Is(refused, unix.EPERM) {
		return refused
	}
	t.layout = t.layout.withoutWrites()
	return t.build(content{parts: parts}, rehearse)
}

// withoutWrites returns a layout in which each rule that writes into a header does nothing. Its comment keeps
// its place, so the table is recognized as before. Such a rule cannot have an anonymous set.
func (l *layout) withoutWrites() *layout {
	reduced := *l
	reduced.readOnly, reduced.parts = true, nil
	for _, original := range l.parts {
		p := *original
		p.messages = slices.Clone(p.messages)
		for i, m := range p.messages {
			p.messages[i].idle = m.kind == unix.NFT_MSG_NEWRULE && writesHeader(m.attributes)
		}
		reduced.parts = append(reduced.parts, &p)
	}
	return &reduced
}

func writesHeader(rule []byte) (writes bool) {
	const exthdrSource = 7 // NFTA_EXTHDR_SREG
	sources := map[string]uint16{"payload": unix.NFTA_PAYLOAD_SREG, "exthdr": exthdrSource}
	eachAttribute(attribute(rule, unix.NFTA_RULE_EXPRESSIONS), func(_ uint16, expression []byte) {
		source, concerned := sources[textOf(attribute(expression, unix.NFTA_EXPR_NAME))]
		writes = writes || concerned && attribute(expression, unix.NFTA_EXPR_DATA, source) != nil
	})
	return writes
}

// addIdle adds the rule "continue" in the place of a compiled one.
func (b *batch) addIdle(l *layout, rule message) {
	b.addRule(textOf(attribute(rule.attributes, unix.NFTA_RULE_CHAIN)), l.stamp(commentOf(rule.attributes)),
		&expr.Verdict{Kind: expr.VerdictContinue})
}
