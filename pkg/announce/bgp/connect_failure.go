package bgp

import (
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// ConnectError says how a TCP connection to a router failed.
type ConnectError string

// These are the connection errors that are passed to the Explainer, so that the caller can add advice.
const (
	Refused     ConnectError = "connection refused on TCP port 179"
	TimedOut    ConnectError = "the connection to TCP port 179 timed out"
	Unreachable ConnectError = "TCP port 179 is unreachable"
)

// ConnectFailure is a failed TCP connection to a router.
type ConnectFailure struct {
	Peer  Peer
	Error ConnectError
	// LostAt is when the last session with the same settings went down, or zero if none was established.
	LostAt time.Time
}

// Explainer turns a failed connection into the text of Session.Problem, including the likeliest fix. The caller
// supplies it, because the fix depends on the node's network and on where the settings come from. An Explainer is
// called from other goroutines, and must not call the Speaker.
type Explainer func(ConnectFailure) string

// explainConnectError turns the error text of a failed TCP connection into a message for the user. The error comes from
// connect(2), or from setting a socket option before connecting. explain adds advice, and may be nil.
func (s *session) explainConnectError(text string, explain Explainer) string {
	// The router no longer accepts connections, so its reason for closing the last session is out of date.
	s.closeReason = ""

	text = strings.TrimSpace(text[strings.LastIndex(text, ": ")+1:])
	failure := ConnectFailure{Peer: s.peer, LostAt: s.endedAt}
	switch {
	case s.peer.Password != "" && text == unix.ENOPROTOOPT.Error():
		return "the node's kernel does not support BGP passwords (TCP MD5). Use a kernel with CONFIG_TCP_MD5SIG, or remove the password on " +
			"both sides"
	case len(s.peer.Password) > unix.TCP_MD5SIG_MAXKEYLEN && text == unix.EINVAL.Error():
		return fmt.Sprintf("the password is longer than %d bytes", unix.TCP_MD5SIG_MAXKEYLEN)
	case strings.HasSuffix(text, "timeout"):
		failure.Error = TimedOut
	case text == unix.ECONNREFUSED.Error():
		failure.Error = Refused
	// A firewall that rejects with ICMP causes EHOSTUNREACH for IPv4, and EACCES for IPv6.
	case text == unix.EHOSTUNREACH.Error(), text == unix.ENETUNREACH.Error(), text == unix.EACCES.Error():
		failure.Error = Unreachable
	default:
		return text
	}

	if explain == nil {
		return string(failure.Error)
	}
	return explain(failure)
}

// setExplainer sets the Explainer for later failures.
func (s *sessionTracker) setExplainer(explain Explainer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.explainer = explain
}
