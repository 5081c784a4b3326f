package explain

import (
	"strings"

	"github.com/fairlead/fairlead/pkg/election"
)

// Older releases (up to commit 6adc55a) report some information only in messages for the user, and not in structured
// fields. This file recovers the information from those messages. No other file of the package parses a message.

// releasedPoolHasRemarks reports whether the message of a pool's Ready condition contains warnings, which follow the
// first "; ".
func releasedPoolHasRemarks(message string) bool { return strings.Contains(message, "; ") }

// releasedDamageByKubeProxy reports whether an Event says that kube-proxy has damaged Fairlead's kernel state. It only
// considers older speakers, which do not report this problem in their heartbeats.
func releasedDamageByKubeProxy(speaker election.Info, event Event) bool {
	return speaker.OmitsProblems && event.Reason == eventRepaired && strings.Contains(event.Message, "kube-ipvs0")
}

// withoutNode returns the message of a Node's Event without the prefix "node NAME: " that all releases add, so that
// equal messages of several nodes can be merged into one line.
func withoutNode(node string, event Event) string {
	return strings.TrimPrefix(event.Message, "node "+node+": ")
}
