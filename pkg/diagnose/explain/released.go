package explain

import (
	"strings"

	"github.com/fairlead/fairlead/pkg/election"
)

// Releases up to commit 6adc55a wrote these facts only as sentences. No other file of the package reads a sentence.

// releasedPoolHasRemarks reads the condition Ready of a pool, which has its remarks after the first clause.
func releasedPoolHasRemarks(message string) bool { return strings.Contains(message, "; ") }

// releasedDamageByKubeProxy reports whether an event of a speaker that publishes no problems blames kube-proxy.
func releasedDamageByKubeProxy(speaker election.Info, event Event) bool {
	return speaker.OmitsProblems && event.Reason == eventRepaired && strings.Contains(event.Message, "kube-ipvs0")
}

// withoutNode returns the message of a Node's event without the name with which all releases begin it, so that nodes
// can share a line.
func withoutNode(node string, event Event) string {
	return strings.TrimPrefix(event.Message, "node "+node+": ")
}
