package nftables

import "golang.org/x/sys/unix"

// savedSet is the set by which the table detects that it was restored from a file. Many hosts save their firewall with
// "nft list ruleset", and load the file at each boot. Fairlead's table in such a file is stale: its VIPs may belong to
// another program by now, and perhaps no speaker will ever replace it. So a restored table drops and translates
// nothing, and its VIPs do not count as Fairlead's.
//
// The detection works as follows. Each field of a concatenated key is padded to four bytes, and in a key that is built
// from a packet the padding is 0. Fairlead writes the elements of this set with non-zero padding, so they match no
// packet. A listing omits the padding, so nft restores the elements with zeros, and they then match every packet.

const savedSet = "saved"

// restoreMarkerKey returns the key "meta nfproto . meta nfproto" of a family.
func restoreMarkerKey(family, padding byte) []byte {
	return []byte{family, 0, 0, padding, family, 0, 0, 0}
}

// addRestoreMarker adds the elements of savedSet, with the non-zero padding that keeps them from matching packets.
func (b *batch) addRestoreMarker() {
	b.addEntries(unix.NFT_MSG_NEWSETELEM, savedSet, 0,
		[]rawElement{{key: restoreMarkerKey(unix.NFPROTO_IPV4, 1)}, {key: restoreMarkerKey(unix.NFPROTO_IPV6, 1)}})
}

// isRestoredFromSave reports whether the table was restored from the output of "nft list ruleset" instead of written by Fairlead.
func (t *table) isRestoredFromSave() (bool, error) {
	saved, err := t.io.contains(savedSet, restoreMarkerKey(unix.NFPROTO_IPV4, 0))
	return saved, t.wrapError("read", err)
}

// ownedElements returns the elements of the given sets. It returns none if the table was restored from a saved ruleset,
// because its content is then stale.
func (t *table) ownedElements(sets ...string) ([]setElement, error) {
	if saved, err := t.isRestoredFromSave(); saved || err != nil {
		return nil, err
	}
	elements, _, err := t.listElements(t.layout.setsNamed(sets...))
	return elements, err
}
