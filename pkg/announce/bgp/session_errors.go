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
		return "BFD lost the router"
	}
	switch state.DisconnectReason {
	case api.PeerState_DISCONNECT_REASON_HOLD_TIMER_EXPIRED:
		return fmt.Sprintf("the router was silent for %v", s.peer.Hold)
	case api.PeerState_DISCONNECT_REASON_NOTIFICATION_RECEIVED:
		return "the router ended the session: " + code
	case api.PeerState_DISCONNECT_REASON_NOTIFICATION_SENT:
		return "this node ended the session: " + code
	default:
		return "the connection broke"
	}
}

// explainConnectError explains an error of connect(2), or of a setting of the socket before.
func (s *session) explainConnectError(text string) string {
	text = text[strings.LastIndex(text, ": ")+1:]
	switch {
	case s.peer.Password != "" && strings.HasSuffix(text, unix.ENOPROTOOPT.Error()):
		return "the kernel of this node does not support the password (TCP MD5): use a kernel with " +
			"CONFIG_TCP_MD5SIG, or remove the password here and on the router"
	case len(s.peer.Password) > unix.TCP_MD5SIG_MAXKEYLEN && strings.HasSuffix(text, unix.EINVAL.Error()):
		return fmt.Sprintf("the password is longer than %d bytes", unix.TCP_MD5SIG_MAXKEYLEN)
	case strings.HasSuffix(text, "timeout"):
		return "no answer at TCP port 179: look for a firewall, and compare the passwords, because a " +
			"wrong password gets no answer either"
	}
	return strings.TrimSpace(text)
}

// explainClose explains a connection that the router closed without a message.
func (s *session) explainClose() string {
	if s.peer.Router.IsLinkLocalUnicast() {
		return "the router closed the connection, because it comes from a link-local address: " +
			fmt.Sprintf("configure a neighbour %s with its interface there, or list ", s.Local) +
			"another address of the router in spec.addresses"
	}
	return fmt.Sprintf("the router closed the connection: configure a neighbour %s there, with AS "+
		"number %d", s.Local, s.peer.LocalASN)
}

// explainSentNotification explains a NOTIFICATION that this node sent while the session was being opened.
func (s *session) explainSentNotification(code, subcode uint8) string {
	switch {
	case code == bgp.BGP_ERROR_FSM_ERROR: // gobgp's answer to a NOTIFICATION in the place of an OPEN
		return s.explainReceivedNotification(bgp.BGP_ERROR_OPEN_MESSAGE_ERROR, bgp.BGP_ERROR_SUB_BAD_PEER_AS)
	case code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_PEER_AS &&
		s.peer.ASN != 0:
		return fmt.Sprintf("the router has another AS number than %d, which spec.asn of the "+
			"BGPPeer asks for", s.peer.ASN)
	case code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_BGP_IDENTIFIER:
		return "the router has no BGP identifier, or that of this node: configure one there (FRR: bgp " +
			"router-id 192.0.2.1)"
	case code == bgp.BGP_ERROR_CEASE:
		return "" // another attempt goes on
	}
	return "this node refuses the session: " + bgp.NewNotificationErrorCode(code, subcode).String()
}

// explainReceivedNotification explains a NOTIFICATION that the router sent while the session was being opened.
func (s *session) explainReceivedNotification(code, subcode uint8) string {
	if code == bgp.BGP_ERROR_CEASE && subcode == bgp.BGP_ERROR_SUB_CONNECTION_COLLISION_RESOLUTION {
		s.collidedAt = time.Now()
		return collision
	}
	if code == bgp.BGP_ERROR_OPEN_MESSAGE_ERROR && subcode == bgp.BGP_ERROR_SUB_BAD_PEER_AS {
		return fmt.Sprintf("the router refuses the session: its neighbour %s must have AS number "+
			"%d, and must not be shut down", s.Local, s.peer.LocalASN)
	}
	return "the router refuses the session: " + bgp.NewNotificationErrorCode(code, subcode).String()
}
