package routing

import (
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/plan"
)

// withMistypedPeers adds the last sessions of the BGPPeers that have an invalid field. A typo is no decision to close a session.
// The status of the BGPPeer names the field.
func (r *Announcer) withMistypedPeers(requests []sessionRequest) []sessionRequest {
	for _, peer := range r.ListPeers() {
		if !isMistyped(peer) {
			continue
		}
		for _, last := range r.requests {
			isSame := func(request sessionRequest) bool { return request.name == last.name && request.Router == last.Router }
			if last.name == peer.Name && !slices.ContainsFunc(requests, isSame) {
				requests = append(requests, last)
			}
		}
	}
	return requests
}

// isMistyped reports whether a BGPPeer has a value that the API server accepts, and that cannot be parsed.
func isMistyped(peer *v1alpha1.BGPPeer) bool {
	_, errSelector := plan.PeersWith(peer, nil)
	_, errSource := netip.ParseAddr(peer.Spec.SourceAddress)
	isInvalid := func(text v1alpha1.RouterAddress) bool {
		_, err := plan.RouterOf(text)
		return err != nil
	}
	return errSelector != nil || peer.Spec.SourceAddress != "" && errSource != nil || slices.ContainsFunc(peer.Spec.Addresses, isInvalid)
}
