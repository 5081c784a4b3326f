package bgp

import (
	"fmt"
	"strings"
	"time"

	"github.com/osrg/gobgp/v4/api"
	"github.com/osrg/gobgp/v4/pkg/apiutil"
	"github.com/osrg/gobgp/v4/pkg/packet/bgp"
	"golang.org/x/sys/unix"
)

// explainEnd says why an established session ended.
func (s *session) explainEnd(state apiutil.PeerState) string {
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

// Refused is the problem of a session whose router does not listen.
const Refused = "connection refused on TCP port 179. Check the router's address, and that BGP is enabled on the router"

// explainConnectError explains an error of connect(2), or of a setting of the socket before.
func (s *session) explainConnectError(text string) string {
	text = text[strings.LastIndex(text, ": ")+1:]
	switch {
	case s.peer.Password != "" && strings.HasSuffix(text, unix.ENOPROTOOPT.Error()):
		return "the node's kernel does not support BGP passwords (TCP MD5). Use a kernel with CONFIG_TCP_MD5SIG, or remove the password on " +
			"both sides"
	case len(s.peer.Password) > unix.TCP_MD5SIG_MAXKEYLEN && strings.HasSuffix(text, unix.EINVAL.Error()):
		return fmt.Sprintf("the password is longer than %d bytes", unix.TCP_MD5SIG_MAXKEYLEN)
	case strings.HasSuffix(text, "timeout"):
		return "the connection to TCP port 179 timed out. Check the router's address and any firewall in between. " +
			"A wrong BGP password also causes a timeout"
	case strings.HasSuffix(text, unix.ECONNREFUSED.Error()):
		return Refused
	}
	return strings.TrimSpace(text)
}

// explainClose explains a connection that the router closed without a message.
func (s *session) explainClose() string {
	if s.peer.Router.IsLinkLocalUnicast() {
		return "the router closed the connection, which this node opened from a link-local address. " +
			fmt.Sprintf("On the router, configure neighbor %s with its interface, or use ", s.Local) +
			"another address of the router in spec.addresses"
	}
	return fmt.Sprintf("the router closed the connection. On the router, configure neighbor %s with remote-as %d", s.Local, s.peer.LocalASN)
}

// explainSentNotification explains a NOTIFICATION that this node sent while the session was being opened.
func (s *session) explainSentNotification(code, subcode uint8) string {
	switch {
	case code == bgp.BGP_ERROR_FSM_ERROR: // gobgp's answer to a NOTIFICATION in the place of an OPEN
		return s.explainReceivedNotification(bgp.BGP_ERROR_OPEN_MESSAGE_ERROR, bgp.BGP_ERROR_SUB_BAD_PEER_AS)
	case code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_PEER_AS &&
		s.peer.ASN != 0:
		return fmt.Sprintf("ASN mismatch. The router's ASN is not %d. Correct spec.asn of the BGPPeer", s.peer.ASN)
	case code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_BGP_IDENTIFIER:
		return "the router's BGP router ID is missing, or equal to this node's. Set a unique one on the router (in FRR, bgp router-id 192.0.2.1)"
	case code == bgp.BGP_ERROR_CEASE:
		return "" // another attempt goes on
	}
	return "this node rejected the session with " + bgp.NewNotificationErrorCode(code, subcode).String()
}

// explainReceivedNotification explains a NOTIFICATION that the router sent while the session was being opened.
func (s *session) explainReceivedNotification(code, subcode uint8) string {
	if code == bgp.BGP_ERROR_CEASE && subcode == bgp.BGP_ERROR_SUB_CONNECTION_COLLISION_RESOLUTION {
		s.collidedAt = time.Now()
		return collision
	}
	if code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_PEER_AS {
		return fmt.Sprintf("the router rejected the session, probably because of an ASN mismatch. "+
			"On the router, neighbor %s needs remote-as %d (spec.localASN). Also check that the neighbor is not shut down", s.Local, s.peer.LocalASN)
	}
	return "the router rejected the session with " + bgp.NewNotificationErrorCode(code, subcode).String()
}
