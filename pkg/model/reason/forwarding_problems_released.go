package reason

import (
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// releasedNoPeer is the message that speakers of older releases write into a VIP's Held condition if there is no
// BGPPeer. Current speakers report the reason NoPeer instead.
const releasedNoPeer = "no router knows it: create a BGPPeer (see docs/tasks/bgp.md)"

// parseReleasedForwardingProblems parses the message of the Forwarded condition. It is needed for speakers of older
// releases, which do not write status.forwardingProblems. No other code may depend on the wording of that message.
func parseReleasedForwardingProblems(message string) (problems ForwardingProblems) {
	for entry := range strings.SplitSeq("; "+message, "; Service ") {
		service, text, found := strings.Cut(entry, ": ")
		if !found {
			continue
		}
		problem := v1alpha1.ForwardingProblem{Service: service, Message: text}
		effect, _, _ := strings.Cut(text, ": ")
		problem.Reason, problem.Port = parseReleasedEffect(effect)
		// A speaker that does not know forwarding mode ServiceProxy tells the user to choose another mode. Replace that
		// advice with the advice to upgrade the speaker.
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
