package nftables

import (
	"errors"
	"slices"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
)

// In a user namespace, such as an unprivileged container, newer kernels refuse every rule that writes into a header
// (net/netfilter/nft_payload.c, nft_payload_set_init). IPVS is out of reach there, too. Most of these rules serve
// IPVS, and NAT still works. So such a node gets the table without them.

// Rewrites reports whether the table has its rules that write into headers.
func (t *table) Rewrites() bool { return !t.layout.readOnly }

// validateOrAdapt asks the kernel to validate some parts. If the kernel forbids writes into headers, the table
// does without those rules from then on.
func (t *table) validateOrAdapt(parts []string) error {
	refused := t.build(content{parts: parts}, dryRun)
	if !errors.Is(refused, unix.EPERM) {
		return refused
	}
	t.layout = t.layout.withoutWrites()
	return t.build(content{parts: parts}, dryRun)
}

// withoutWrites returns a layout in which each rule that writes into a header does nothing. Its comment keeps
// its place, so the table is recognized as before. Such a rule cannot have an anonymous set.
func (l *layout) withoutWrites() *layout {
	reduced := *l
	reduced.readOnly = true
	reduced.parts = nil
	for _, original := range l.parts {
		p := *original
		p.messages = slices.Clone(p.messages)
		for i, m := range p.messages {
			p.messages[i].noop = m.kind == unix.NFT_MSG_NEWRULE && writesHeader(m.attributes)
		}
		reduced.parts = append(reduced.parts, &p)
	}
	return &reduced
}

func writesHeader(rule []byte) (writes bool) {
	const exthdrSource = 7 // NFTA_EXTHDR_SREG
	sources := map[string]uint16{"payload": unix.NFTA_PAYLOAD_SREG, "exthdr": exthdrSource}
	for _, e := range nfnetlink.Expressions(rule) {
		source, mayWrite := sources[e.Name]
		writes = writes || mayWrite && nfnetlink.Attribute(e.Data, source) != nil
	}
	return writes
}

// addNoopRule adds the rule "continue" in the place of a compiled one.
func (b *batch) addNoopRule(l *layout, rule message) {
	b.addRule(nfnetlink.String(rule.attributes, unix.NFTA_RULE_CHAIN), l.versionedComment(commentOf(rule.attributes)),
		&expr.Verdict{Kind: expr.VerdictContinue})
}
