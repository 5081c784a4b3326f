package nfnetlink

import (
	"bytes"
	"encoding/binary"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// EachAttribute calls visit for every netlink attribute (linux/netlink.h, struct nlattr), and
// ignores a truncated attribute at the end.
func EachAttribute(attributes []byte, visit func(kind uint16, value []byte)) {
	for len(attributes) >= unix.SizeofNlAttr {
		size := int(binary.NativeEndian.Uint16(attributes))
		if size < unix.SizeofNlAttr || size > len(attributes) {
			return
		}
		kind := binary.NativeEndian.Uint16(attributes[2:]) &^ (unix.NLA_F_NESTED | unix.NLA_F_NET_BYTEORDER)
		visit(kind, attributes[unix.SizeofNlAttr:size])
		padded := (size + unix.NLA_ALIGNTO - 1) &^ (unix.NLA_ALIGNTO - 1)
		attributes = attributes[min(padded, len(attributes)):]
	}
}

// Attribute returns the value of an attribute, or nil if it is missing. If several kinds are given, they are a path
// through nested attributes.
func Attribute(attributes []byte, kinds ...uint16) []byte {
	for _, wanted := range kinds {
		var found []byte
		EachAttribute(attributes, func(kind uint16, value []byte) {
			if kind == wanted {
				found = value
			}
		})
		attributes = found
	}
	return attributes
}

// String decodes a NUL-terminated string. If kinds are given, it first selects that nested attribute of value, as
// Attribute does.
func String(value []byte, kinds ...uint16) string {
	return string(bytes.TrimRight(Attribute(value, kinds...), "\x00"))
}

// Number decodes an integer in network byte order. If kinds are given, it first selects that nested attribute of value,
// as Attribute does. It returns 0 for a missing attribute.
func Number(value []byte, kinds ...uint16) (number uint64) {
	for _, b := range Attribute(value, kinds...) {
		number = number<<8 | uint64(b)
	}
	return number
}

// IsDrop reports whether a verdict code or the policy of a chain is NF_DROP.
func IsDrop(verdict []byte) bool { return verdict != nil && Number(verdict) == 0 }

var familyNames = map[byte]string{unix.NFPROTO_INET: "inet", unix.NFPROTO_IPV4: "ip", unix.NFPROTO_IPV6: "ip6"}

// FamilyName returns nft's keyword for a table family: inet, ip or ip6. It returns "" for other families.
func FamilyName(family byte) string { return familyNames[family] }

// Nest encodes a nested attribute.
func Nest(e *netlink.AttributeEncoder, kind uint16, encode func(*netlink.AttributeEncoder)) {
	e.Nested(kind, func(inner *netlink.AttributeEncoder) error {
		encode(inner)
		return nil
	})
}

// EncodeKey encodes the key of a set element.
func EncodeKey(e *netlink.AttributeEncoder, key []byte) {
	Nest(e, unix.NFTA_SET_ELEM_KEY, func(e *netlink.AttributeEncoder) { e.Bytes(unix.NFTA_DATA_VALUE, key) })
}

// Expression is one expression of a rule, such as "payload", "cmp" or "immediate".
type Expression struct {
	Name string
	Data []byte // the attributes, whose kinds depend on the name
}

// Expressions returns the expressions in the attributes of a rule.
func Expressions(rule []byte) (expressions []Expression) {
	EachAttribute(Attribute(rule, unix.NFTA_RULE_EXPRESSIONS), func(_ uint16, value []byte) {
		expressions = append(expressions, Expression{
			Name: String(value, unix.NFTA_EXPR_NAME),
			Data: Attribute(value, unix.NFTA_EXPR_DATA),
		})
	})
	return expressions
}
