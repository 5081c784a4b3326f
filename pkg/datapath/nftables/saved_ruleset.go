package nftables

import "golang.org/x/sys/unix"

// Many hosts save their firewall by "nft list ruleset", and load the file at each boot. The table in such a file
// is stale. Its VIPs may belong to another program by now, and perhaps no speaker will ever come to replace it.
// So the table can tell that it was loaded from a listing. It then drops and translates nothing, and records no
// VIP.
//
// Each field of a concatenation is padded to four bytes, and the padding of a packet's key is 0. The elements of
// the set "saved" have another padding, so they match no packet. A listing lacks the padding, and nft loads the
// elements with zeros. Then they match every packet.

const savedSet = "saved"

// savedKey returns the key "meta nfproto . meta nfproto" of a family.
func savedKey(family, padding byte) []byte { return []byte{family, 0, 0, padding, family, 0, 0, 0} }

// addSaved adds the elements of the set.
func (b *batch) addSaved() {
	b.addEntries(unix.NFT_MSG_NEWSETELEM, savedSet, 0,
		[]rawElement{{key: savedKey(unix.NFPROTO_IPV4, 1)}, {key: savedKey(unix.NFPROTO_IPV6, 1)}})
}

// isSaved reports whether nft has loaded the table from a listing.
func (t *table) isSaved() (bool, error) {
	saved, err := t.kernel.contains(savedSet, savedKey(unix.NFPROTO_IPV4, 0))
	return saved, t.wrapError("read", err)
}

// ownedElements returns the elements of sets that record what Fairlead owns.
func (t *table) ownedElements(sets ...string) ([]element, error) {
	if saved, err := t.isSaved(); saved || err != nil {
		return nil, err
	}
	elements, _, err := t.listElements(t.layout.setsNamed(sets...))
	return elements, err
}
