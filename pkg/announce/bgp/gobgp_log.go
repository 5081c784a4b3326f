package bgp

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
)

// logger returns a logger for gobgp that turns log records into session state. The log is the only place where gobgp
// reports why an attempt to open a session failed.
func (s *sessionTracker) logger() *slog.Logger { return slog.New(&logHandler{sessionTracker: s}) }

// logHandler is a slog.Handler that updates the sessions from gobgp's log records.
type logHandler struct {
	*sessionTracker
	router netip.Addr // the zero Addr if the records are not about one router
}

// Enabled returns true, because gobgp logs failed attempts at the lowest level.
func (*logHandler) Enabled(context.Context, slog.Level) bool { return true }

// WithGroup returns the same handler, because gobgp does not use groups.
func (l *logHandler) WithGroup(string) slog.Handler { return l }

// WithAttrs returns a handler for the records about one router if an attribute is an IP address, and otherwise l.
func (l *logHandler) WithAttrs(attributes []slog.Attr) slog.Handler {
	for _, attribute := range attributes {
		if router, err := netip.ParseAddr(attribute.Value.String()); err == nil {
			return &logHandler{sessionTracker: l.sessionTracker, router: router}
		}
	}
	return l
}

// Handle updates the session that a log record is about, mainly with the reason why it could not be opened. It matches
// the exact text of gobgp's messages, and a test fails if a gobgp update changes them.
func (l *logHandler) Handle(_ context.Context, record slog.Record) error {
	attribute := func(key string) (found slog.Value) {
		record.Attrs(func(a slog.Attr) bool {
			if a.Key == key {
				found = a.Value
			}
			return a.Key != key
		})
		return found
	}

	switch {
	case record.Message == "sync finished" || record.Message == "Set state to UP":
		l.notify() // the initial routes have been sent, or BFD has come up
	case record.Message == "Unknown BFD peer":
		if sender, err := netip.ParseAddr(attribute("Peer").String()); err == nil {
			l.recordUnmatchedBFD(sender)
		}
	case !l.router.IsValid():
		if record.Level >= slog.LevelWarn {
			l.log.Info("Message from the BGP library", "message", record.Message,
				"error", cmp.Or(attribute("Error").String(), attribute("Err").String()))
		}
	case record.Message == "open message received on outgoing connection":
		l.recordOpenReceived(l.router)
	case record.Message == "outgoing connection established":
		l.recordOpenSent(l.router)
	case record.Message == "failed to connect":
		l.recordFailure(l.router, func(s *session) string { return s.explainConnectError(attribute("Error").String(), l.explainer) })
	case record.Message == "outgoing connection IO error":
		l.recordFailure(l.router, (*session).explainSilentClose)
	case record.Message == "sent notification":
		code, sub := attribute("Code").Int64(), attribute("Subcode").Int64()
		l.recordFailure(l.router, func(s *session) string { return s.explainSentNotification(uint8(code), uint8(sub)) })
	case record.Message == "received notification":
		code, sub := attribute("Code").Int64(), attribute("Subcode").Int64()
		l.recordNotification(l.router, uint8(code), uint8(sub))
	}
	return nil
}
