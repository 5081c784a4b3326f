package nftables

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"testing"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

var objects = slices.DeleteFunc(slices.Clone(mainLayout.setInfos), func(o setInfo) bool { return o.isTransient })

// attributesOf returns the attributes of an element as the kernel lists them.
func attributesOf(t testing.TB, key []byte) []byte {
	encoder := netlink.NewAttributeEncoder()
	encoder.Nested(unix.NFTA_SET_ELEM_KEY, func(inner *netlink.AttributeEncoder) error {
		inner.Bytes(unix.NFTA_DATA_VALUE, key)
		return nil
	})
	attributes, err := encoder.Encode()
	if err != nil {
		t.Fatal(err)
	}
	return attributes
}

func TestElementKeysAreDecodedAsEncoded(t *testing.T) {
	elements, err := elementsOf(example)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range elements {
		if e.network.IsValid() {
			continue // a subnet is encoded as two entries, by intervalOf
		}
		attributes := attributesOf(t, e.key())
		got, _, ok := mainLayout.setsNamed(e.setName)[0].parseElement(attributes)
		e.value = ""
		if !ok || got != e {
			t.Errorf("%v is decoded as %v, valid %v", e, got, ok)
		}
		for _, key := range [][]byte{nil, e.key()[:max(len(e.key())-4, 0)], append(e.key(), 0, 0, 0, 0)} {
			if got, _, ok := mainLayout.setsNamed(e.setName)[0].parseElement(attributesOf(t, key)); ok {
				t.Errorf("set %s: the invalid key %x is decoded as %v", e.setName, key, got)
			}
		}
	}
}

// FuzzParse checks that a parsed element can be written and parsed again without changes.
func FuzzParse(f *testing.F) {
	for i, o := range objects {
		f.Add(uint8(i), attributesOf(f, binary.BigEndian.AppendUint64(nil, uint64(len(o.name)))))
	}
	f.Fuzz(func(t *testing.T, set uint8, attributes []byte) {
		of := objects[int(set)%len(objects)]
		e, _, ok := of.parseElement(attributes)
		if !ok || slices.Contains(of.keyTypes, protocolField) && e.proto == 0 {
			return
		}
		e.value = ""
		if again, _, ok := of.parseElement(attributesOf(t, e.key())); !ok || again != e {
			t.Errorf("%x is %v, written and read again %v (valid %v)", attributes, e, again, ok)
		}
	})
}

func TestNetworksAreDerivedFromIntervalBorders(t *testing.T) {
	for _, test := range []struct {
		start   string
		borders []string
		want    string // empty if the borders do not form a subnet
	}{
		{"10.0.0.0", []string{"0.0.0.0", "10.0.0.0", "11.0.0.0", "12.0.0.0"}, "10.0.0.0/8"},
		{"10.0.0.1", []string{"10.0.0.2"}, "10.0.0.1/32"},
		{"fd00::", []string{"fd00:0:0:1::"}, "fd00::/64"},
		{"0.0.0.0", nil, "0.0.0.0/0"},
		{"192.0.0.0", nil, "192.0.0.0/2"},
		{"10.0.0.1", []string{"10.0.0.6"}, ""},
		{"10.0.0.0", []string{"10.0.0.3"}, ""},
		{"10.0.0.0", nil, ""},
	} {
		network, ok := subnetFromBounds(netip.MustParseAddr(test.start), addrs(test.borders...))
		if ok != (test.want != "") || ok && network.String() != test.want {
			t.Errorf("from %s, borders %v: %v, valid %v; want %q", test.start, test.borders, network,
				ok, test.want)
		}
	}
}
