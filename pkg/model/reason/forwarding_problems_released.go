package reason

import (
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// releasedNoPeer is the message of the condition Held by which released speakers report NoPeer.
const releasedNoPeer = "no router knows it: create a BGPPeer (see docs/tasks/bgp.md)"

// parseReleasedForwardingProblems reads the condition Forwarded of a released speaker, which writes no values. No other code reads
// the words of this message.
func parseReleasedForwardingProblems(message string) (problems ForwardingProblems) {
	for entry := range strings.SplitSeq("; "+message, "; Service ") {
		service, text, found := strings.Cut(entry, ": ")
		if !found {
			continue
		}
		problem := v1alpha1.ForwardingProblem{Service: service, Message: text}
		effect, _, _ := strings.Cut(text, ": ")
		problem.Reason, problem.Port = parseReleasedEffect(effect)
		// A speaker that does not know ServiceProxy advises another forwarding.
		if start, _, older := strings.Cut(text, `forwarding "ServiceProxy" is not one of`); older {
			problem.Message = start + "the speaker of the holder is too old for forwarding ServiceProxy: upgrade it"
		}
		problems = append(problems, problem)
	}
	return problems
}

// parseReleasedEffect returns the code and the port of a text such as "port 80/TCP is masqueraded".
func parseReleasedEffect(text string) (code, port string) {
	for _, effect := range []Effect{Masqueraded, PolicyBypass, DummyBackend, PortClosed, MayRefuse, NoAffinity, NoRelayRuns, NoneAnswered, SomeUnanswered} {
		before, after, _ := strings.Cut(effect.Format, "%s")
		rest, begins := strings.CutPrefix(text, before+"port ")
		port, ends := strings.CutSuffix(rest, after)
		if begins && ends {
			return effect.Code, port
		}
	}
	return "", ""
}
