package bgp

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
)

// explainSessionDown says why an established session ended.
func (s *session) explainSessionDown(state apiutil.PeerState) string {
	if s.closeReason != "" {
		return s.closeReason
	}
	_, code, _ := strings.Cut(state.DisconnectMessage, " ")
	if strings.Contains(code, "bfd down") {
		return "BFD detected that the router is unreachable"
	}
	switch state.DisconnectReason {
	case api.PeerState_DISCONNECT_REASON_HOLD_TIMER_EXPIRED:
		return fmt.Sprintf("the hold timer expired, because the router sent nothing for %v", s.peer.Hold)
	case api.PeerState_DISCONNECT_REASON_NOTIFICATION_RECEIVED:
		return "the router closed the session with " + code
	case api.PeerState_DISCONNECT_REASON_NOTIFICATION_SENT:
		return "this node closed the session with " + code
	default:
		return "the TCP connection was lost"
	}
}

// explainSilentClose explains a connection that the router closed without a message.
func (s *session) explainSilentClose() string {
	if s.closeReason != "" {
		return s.closeReason
	}
	if s.peer.Router.IsLinkLocalUnicast() {
		return "the router closed the connection, which this node opened from a link-local address. " +
			fmt.Sprintf("On the router, configure neighbor %s with its interface, or use ", s.Local) +
			"another address of the router in spec.addresses"
	}
	multihop := ""
	if !s.peer.Near {
		multihop = " and multihop (in FRR, ebgp-multihop)"
	}
	return fmt.Sprintf("the router closed the connection. On the router, configure neighbor %s with remote-as %d%s. "+
		"If that neighbor exists, check that it is not shut down, and that an address family is activated for it",
		s.Local, s.peer.LocalASN, multihop)
}

// explainSentNotification explains a NOTIFICATION that this node sent while the session was being opened.
func (s *session) explainSentNotification(code, subcode uint8) string {
	switch {
	case code == bgp.BGP_ERROR_FSM_ERROR:
		// gobgp sends this error if it receives a NOTIFICATION instead of an OPEN. It does not log the router's error
		// code, so the message can only name the likely causes.
		return cmp.Or(s.closeReason, fmt.Sprintf("the router rejected the session, probably because of an ASN mismatch. %s. "+
			"Also check that the neighbor is not shut down, and that the router allows a hold time of %v", s.asnAdvice(), s.peer.Hold))
	case code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_PEER_AS &&
		s.peer.ASN != 0:
		return fmt.Sprintf("ASN mismatch. The router's ASN is not %d. Correct spec.asn of the BGPPeer. "+
			"It is the router's ASN, and spec.localASN is the ASN of the nodes", s.peer.ASN)
	case code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_BGP_IDENTIFIER:
		return "the router's BGP router ID is missing, or equal to this node's. Set a unique one on the router (in FRR, bgp router-id 192.0.2.1)"
	case code == bgp.BGP_ERROR_CEASE:
		return "" // not a failure: another connection attempt is still in progress
	}
	return "this node rejected the session with " + bgp.NewNotificationErrorCode(code, subcode).String()
}

// explainReceivedNotification explains a NOTIFICATION that the router sent while the session was being opened.
func (s *session) explainReceivedNotification(code, subcode uint8) string {
	if code == bgp.BGP_ERROR_CEASE && subcode == bgp.BGP_ERROR_SUB_CONNECTION_COLLISION_RESOLUTION {
		s.collisionAt = time.Now()
		return collisionProblem
	}
	switch {
	case code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_PEER_AS:
		return "the router rejected the session because of an ASN mismatch. " + s.asnAdvice()
	case code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_UNACCEPTABLE_HOLD_TIME:
		return fmt.Sprintf("the router rejected the hold time of %v. Set spec.holdSeconds to at least the router's minimum hold time", s.peer.Hold)
	}
	return cmp.Or(explainCease(code, subcode), "the router rejected the session with "+bgp.NewNotificationErrorCode(code, subcode).String())
}

func (s *session) asnAdvice() string {
	advice := fmt.Sprintf("On the router, neighbor %s needs remote-as %d (spec.localASN)", s.Local, s.peer.LocalASN)
	if s.peer.ASN == 0 || s.peer.ASN == s.peer.LocalASN {
		return advice
	}
	return fmt.Sprintf("%s. If %d is the router's own ASN, swap spec.asn and spec.localASN", advice, s.peer.LocalASN)
}

// explainCease explains a Cease NOTIFICATION after which the router rejects the node until an operator intervenes (RFC
// 4486). For other codes it returns "".
func explainCease(code, subcode uint8) string {
	switch {
	case code == bgp.BGP_ERROR_CEASE && subcode == bgp.BGP_ERROR_SUB_MAXIMUM_NUMBER_OF_PREFIXES_REACHED:
		return "the router closed the session, because the node announced more routes than the router allows. " +
			"On the router, raise the limit (maximum-prefix in FRR, import limit in BIRD), and restart the session"
	case code == bgp.BGP_ERROR_CEASE && subcode == bgp.BGP_ERROR_SUB_ADMINISTRATIVE_SHUTDOWN:
		return "the router closed the session, because the neighbor or BGP was shut down. On the router, enable the neighbor again"
	}
	return ""
}

// recordNotification records a NOTIFICATION from a router. After some of them the router closes every new connection
// without giving a reason, so the cause is kept in closeReason and reported for those connections too.
func (s *sessionTracker) recordNotification(router netip.Addr, code, subcode uint8) {
	s.mu.Lock()
	if known := s.byRouter[router]; known != nil {
		known.closeReason = explainCease(code, subcode)
	}
	s.mu.Unlock()
	s.recordFailure(router, func(known *session) string { return known.explainReceivedNotification(code, subcode) })
}

// recordOpenReceived records that a router has sent its OPEN message. The router accepts the node again, so the stored
// reason why it closed an earlier session no longer applies and is cleared.
func (s *sessionTracker) recordOpenReceived(router netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if known := s.byRouter[router]; known != nil {
		known.closeReason = ""
	}
}
