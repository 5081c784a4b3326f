package nftables

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/datapath/internal/nfnetlink"
	"github.com/fairlead/fairlead/pkg/model"
)

// commitMode says what the kernel does with a valid transaction.
type commitMode bool

const (
	commit commitMode = true
	dryRun commitMode = false // the kernel only validates the transaction
)

// applyDiff applies a difference to the table in one transaction.
func (k *netlinkTable) applyDiff(l *tableLayout, d tableDiff, how commitMode) error {
	// start above the IDs of the compiled sets, so that new anonymous sets do not collide
	b := &batch{table: k.name, lastSetID: 1 << 16}
	b.hasPortRanges = hasPortRanges(d.keptRuleFiles, d.addedRuleFiles)
	b.intervalSets = l.intervalSets
	b.addBeginOrEnd(unix.NFNL_MSG_BATCH_BEGIN)
	b.addDiff(l, d)
	if how == commit {
		b.addBeginOrEnd(unix.NFNL_MSG_BATCH_END)
	}
	return k.send(b)
}

func (k *netlinkTable) send(b *batch) error {
	if b.err != nil {
		return b.err
	}
	if len(b.data) > k.sendBufferSize {
		k.sendBufferSize = len(b.data)
		_ = k.writeConn.SetWriteBuffer(k.sendBufferSize) // ignore the error: a buffer that is too small makes the send below fail
	}
	raw, err := k.writeConn.SyscallConn()
	if err != nil {
		return err
	}
	var refused error
	err = raw.Control(func(fd uintptr) { refused = b.send(int(fd)) })
	return cmp.Or(err, refused)
}

// batch is a transaction in the form of netlink messages.
type batch struct {
	table          string
	data           []byte
	messageOffsets []int           // the offset of each message in data, indexed by its sequence number
	lastSetID      uint32          // the ID that was last assigned to a new set
	hasPortRanges  bool            // true if the table has port ranges, so that the sets in frontendSets hold intervals
	intervalSets   map[string]bool // the sets whose keys are concatenations with intervals
	err            error
}

// send sends the batch, and returns the kernel's first error. The kernel processes the whole batch before the system
// call returns, and replies only with errors, so send need not wait for replies.
func (b *batch) send(fd int) (first error) {
	if err := unix.Sendto(fd, b.data, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return fmt.Errorf("send %d bytes to the kernel: %w", len(b.data), err)
	}
	buffer := make([]byte, 4096)
	for {
		n, _, err := unix.Recvfrom(fd, buffer, unix.MSG_DONTWAIT)
		switch {
		case errors.Is(err, unix.ENOBUFS): // the errors overflowed the socket's buffer; the first ones can still be read
		case errors.Is(err, unix.EAGAIN):
			return first
		case err != nil:
			return cmp.Or(first, err)
		case first == nil && n >= unix.SizeofNlMsghdr+4:
			code := syscall.Errno(-int32(binary.NativeEndian.Uint32(buffer[unix.SizeofNlMsghdr:])))
			first = fmt.Errorf("%s: %w", b.describeMessage(binary.NativeEndian.Uint32(buffer[8:])), code)
		}
	}
}

// describeMessage names the rule, chain or set in the message with the given sequence number, for an error message.
func (b *batch) describeMessage(sequence uint32) string {
	if int(sequence) >= len(b.messageOffsets) {
		return "the transaction"
	}
	m := b.data[b.messageOffsets[sequence]:]
	attributes := m[unix.SizeofNlMsghdr+nfnetlink.HeaderLen : binary.NativeEndian.Uint32(m)]
	name := func(kind uint16) string { return nfnetlink.String(attributes, kind) }
	switch binary.NativeEndian.Uint16(m[4:]) ^ unix.NFNL_SUBSYS_NFTABLES<<8 {
	case unix.NFT_MSG_NEWRULE:
		return fmt.Sprintf("rule %q of chain %s", commentOf(attributes), name(unix.NFTA_RULE_CHAIN))
	case unix.NFT_MSG_NEWCHAIN, unix.NFT_MSG_DELCHAIN:
		return "chain " + name(unix.NFTA_CHAIN_NAME)
	case unix.NFT_MSG_NEWSET, unix.NFT_MSG_NEWSETELEM, unix.NFT_MSG_DELSETELEM:
		return "set " + name(unix.NFTA_SET_NAME)
	}
	return "the transaction"
}

func (b *batch) addDiff(l *tableLayout, d tableDiff) {
	if d.deleteTable || d.recreateTable {
		b.add(unix.NFT_MSG_NEWTABLE, nil) // create the table first, because deleting a missing table fails
		b.add(unix.NFT_MSG_DELTABLE, nil)
	}
	if d.recreateTable {
		const tableUserdata = 6 // NFTA_TABLE_USERDATA
		b.add(unix.NFT_MSG_NEWTABLE, func(e *netlink.AttributeEncoder) { e.Bytes(tableUserdata, encodeComment(l.comment)) })
		sets := l.setMessages
		if b.hasPortRanges && b.err == nil {
			sets, b.err = withIntervals(sets)
		}
		b.addCompiled(l, sets)
		b.addRestoreMarker()
	}

	unused := b.addRuleFiles(l, d)
	for _, chain := range slices.Sorted(maps.Keys(d.addedRanges)) {
		b.addSourceRangesChain(chain, l.versionedComment(rangesComment), d.addedRanges[chain])
	}

	for _, set := range d.setsToFlush {
		b.addNamed(unix.NFT_MSG_DELSETELEM, unix.NFTA_SET_ELEM_LIST_SET, set)
	}
	b.addElements(unix.NFT_MSG_DELSETELEM, d.deletedElements)
	b.addElements(unix.NFT_MSG_NEWSETELEM, d.addedElements)

	for chain := range d.removedRanges {
		b.addNamed(unix.NFT_MSG_DELRULE, unix.NFTA_RULE_CHAIN, chain)
		unused = append(unused, chain)
	}
	for _, chain := range unused {
		b.addNamed(unix.NFT_MSG_DELCHAIN, unix.NFTA_CHAIN_NAME, chain)
	}
}

// addRuleFiles rewrites all rules if a part (a file in the directory rules) is added or removed, because parts share
// chains. Chains that are still needed are emptied and refilled instead of deleted, so they stay attached to their
// hooks and no packet bypasses them. It returns the chains that are left without rules.
func (b *batch) addRuleFiles(l *tableLayout, d tableDiff) (unused []string) {
	if len(d.addedRuleFiles)+len(d.removedRuleFiles) == 0 {
		return nil
	}

	before := chainsOf(l.ruleFilesIn(d.keptRuleFiles, d.removedRuleFiles))
	wanted := l.ruleFilesIn(d.keptRuleFiles, d.addedRuleFiles)
	for _, chain := range before {
		b.addNamed(unix.NFT_MSG_DELRULE, unix.NFTA_RULE_CHAIN, chain)
	}

	exists := model.SetOf(before)
	for _, p := range wanted {
		for i, chain := range p.chains {
			if !exists[chain] {
				exists[chain] = true
				b.addCompiled(l, p.chainMessages[i:i+1])
			}
		}
	}

	for _, p := range wanted {
		b.addCompiled(l, p.ruleMessages)
	}
	return withoutNames(before, chainsOf(wanted))
}

// addBeginOrEnd adds the message that begins or ends the transaction.
func (b *batch) addBeginOrEnd(kind uint16) {
	b.addMessage(kind, unix.NLM_F_REQUEST, []byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES})
}

// addMessage adds a netlink header (struct nlmsghdr) and a body.
func (b *batch) addMessage(kind, flags uint16, body []byte) {
	order := binary.NativeEndian
	b.messageOffsets = append(b.messageOffsets, len(b.data))
	sequence := len(b.messageOffsets) - 1
	if size := unix.SizeofNlMsghdr + len(body); cap(b.data)-len(b.data) < size {
		b.data = slices.Grow(b.data, len(b.data)+size) // append would copy a large batch for every few messages
	}
	b.data = order.AppendUint32(b.data, uint32(unix.SizeofNlMsghdr+len(body)))
	b.data = order.AppendUint16(b.data, kind)
	b.data = order.AppendUint16(b.data, flags)
	b.data = order.AppendUint32(b.data, uint32(sequence))
	b.data = order.AppendUint32(b.data, 0) // the port ID
	b.data = append(b.data, body...)
}

// tableAttribute is the attribute that names the table, in messages of all kinds.
const tableAttribute = 1

// add adds a request to the batch. encode, which may be nil, adds the attributes that follow the table name.
func (b *batch) add(kind uint16, encode func(*netlink.AttributeEncoder)) {
	e := netlink.NewAttributeEncoder()
	e.ByteOrder = binary.BigEndian
	e.String(tableAttribute, b.table)
	if encode != nil {
		encode(e)
	}
	attributes, err := e.Encode()
	b.err = cmp.Or(b.err, err)
	flags := uint16(unix.NLM_F_REQUEST)
	switch kind {
	case unix.NFT_MSG_NEWRULE:
		flags |= unix.NLM_F_CREATE | unix.NLM_F_APPEND
	case unix.NFT_MSG_NEWTABLE, unix.NFT_MSG_NEWCHAIN, unix.NFT_MSG_NEWSET, unix.NFT_MSG_NEWSETELEM:
		flags |= unix.NLM_F_CREATE
	}
	b.addMessage(unix.NFNL_SUBSYS_NFTABLES<<8|kind, flags,
		append([]byte{unix.NFPROTO_INET, unix.NFNETLINK_V0, 0, 0}, attributes...))
}

func (b *batch) addNamed(kind, attribute uint16, name string) {
	b.add(kind, func(e *netlink.AttributeEncoder) { e.String(attribute, name) })
}

// addCompiled adds messages that nft compiled at build time. It replaces the table name with that of this batch, and
// adds the version of the rules to each rule's comment.
func (b *batch) addCompiled(l *tableLayout, messages []compiledMessage) {
	for _, m := range messages {
		if m.replaceWithNoop {
			b.addNoopRule(l, m)
			continue
		}

		b.add(m.kind, func(e *netlink.AttributeEncoder) {
			attributes, err := netlink.UnmarshalAttributes(m.attributes)
			b.err = cmp.Or(b.err, err)
			for _, a := range attributes {
				if m.kind == unix.NFT_MSG_NEWRULE && a.Type == unix.NFTA_RULE_USERDATA {
					a.Data = encodeComment(l.versionedComment(commentOf(m.attributes)))
				}
				if m.kind == unix.NFT_MSG_NEWRULE && a.Type&^unix.NLA_F_NESTED == unix.NFTA_RULE_EXPRESSIONS && b.hasPortRanges {
					a.Data, err = withProtocolFromHeader(m.attributes)
					b.err = cmp.Or(b.err, err)
				}
				if a.Type != tableAttribute {
					e.Bytes(a.Type, a.Data)
				}
			}
		})
	}
}

// encodeComment returns a comment in the form that nft reads.
func encodeComment(comment string) []byte {
	return userdata.AppendString(nil, userdata.TypeComment, comment)
}

func (b *batch) addRule(chain, comment string, expressions ...expr.Any) {
	b.add(unix.NFT_MSG_NEWRULE, func(e *netlink.AttributeEncoder) {
		e.String(unix.NFTA_RULE_CHAIN, chain)
		e.Bytes(unix.NFTA_RULE_USERDATA, encodeComment(comment))
		nfnetlink.Nest(e, unix.NFTA_RULE_EXPRESSIONS, func(e *netlink.AttributeEncoder) {
			for _, expression := range expressions {
				e.Do(unix.NLA_F_NESTED|unix.NFTA_LIST_ELEM,
					func() ([]byte, error) { return expr.Marshal(unix.NFPROTO_INET, expression) })
			}
		})
	})
}
