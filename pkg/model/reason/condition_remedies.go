package reason

import "strings"

// NameAnInterface is the remedy for a VIP outside the networks of a node.
const NameAnInterface = "add an address there, or name an interface in the setting interfaces"

// inConditions has the reasons whose remedies may end the message of a condition.
var inConditions = []*Reason{
	Taken, Occupied, NodeAddress, NoSession, Isolated, NoSpeaker, Excluded, Unselected, BadSelector, NoPodThere, NoIPVS, Unfit,
	NoRelay, {Remedy: NameAnInterface},
}

// WithRemedyApart is for a finding that quotes a condition, in whose released form the remedy ends the message. Only a whole
// remedy of the list is set apart. Any other stays in the sentence, so nothing is cut, and no verdict depends on the words.
func (f Finding) WithRemedyApart() Finding {
	if f.Remedy() != "" {
		return f
	}
	for _, known := range inConditions {
		remedy := f.wording.Choose(known.Remedy)
		if sentence, ends := strings.CutSuffix(f.Sentence(), ": "+remedy); ends {
			return f.Reason.Quoting(sentence, remedy)
		}
	}
	return f
}
