package reason

import (
	"encoding/json"
	"net/netip"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
)

// Severity determines whether a reason makes the "status" command report the system as unhealthy.
type Severity uint8

// The severities.
const (
	// Fault is a confirmed problem, which makes the status unhealthy.
	Fault Severity = iota
	// Note is something that may be harmful, but may also be intended.
	Note
)

// MarshalText returns the word that the "status" command uses for the severity.
func (s Severity) MarshalText() ([]byte, error) {
	if s == Note {
		return []byte("note"), nil
	}
	return []byte("problem"), nil
}

// UnmarshalText parses a severity. An unknown value, such as one from a newer release, becomes Note.
func (s *Severity) UnmarshalText(text []byte) error {
	*s = Note
	if string(text) == "problem" {
		*s = Fault
	}
	return nil
}

// Problem is a finding that a speaker reports about its node. Its Reason must be created with the function fault or
// note, so that other programs can decode it from the heartbeat.
type Problem struct {
	Finding
	// VIP and Service ("namespace/name") identify what the problem affects. They are empty if it affects the whole
	// node.
	VIP     netip.Addr
	Service string
}

// declared maps each code to the reason that fault or note has registered. It is written only during package
// initialization.
var declared = map[string]*Reason{}

// fault creates and registers the reason for a Problem. Programs of other releases decode its arguments from
// heartbeats, so changing the arguments requires a new code.
func fault(code, sentence, remedy string) *Reason {
	declared[code] = &Reason{Code: code, Sentence: sentence, Remedy: remedy}
	return declared[code]
}

// note is like fault, for the severity Note.
func note(code, sentence, remedy string) *Reason {
	r := fault(code, sentence, remedy)
	r.Severity = Note
	return r
}

// Unlisted replaces the problems that do not fit into a heartbeat.
var Unlisted = note("Unlisted", "the speaker has too many problems with the reason %s to list them all, so only the first %d are shown", "")

// wireProblem is the JSON form of a Problem in a heartbeat.
type wireProblem struct {
	Code      string     `json:"code"`
	Severity  Severity   `json:"severity"`
	VIP       netip.Addr `json:"vip,omitzero"`
	Service   string     `json:"service,omitempty"`
	Arguments []string   `json:"arguments,omitempty"`
}

// maxArgument is the maximum length of one argument in a heartbeat, in bytes. Kernel errors can be arbitrarily long.
const maxArgument = 400

// MarshalJSON encodes the problem's code, severity and arguments, but not its message text.
func (p Problem) MarshalJSON() ([]byte, error) {
	cut := func(arg string) string { return strings.ToValidUTF8(arg[:min(len(arg), maxArgument)], "") }
	return json.Marshal(wireProblem{p.Reason.Code, p.Reason.Severity, p.VIP, p.Service, model.Map(p.Arguments(), cut)})
}

// UnmarshalJSON decodes a problem. If the code is unknown because it is from a newer release, the problem keeps its
// code, severity and arguments, and gets a generic message.
func (p *Problem) UnmarshalJSON(text []byte) error {
	var wire wireProblem
	if err := json.Unmarshal(text, &wire); err != nil {
		return err
	}
	r := declared[wire.Code]
	if r == nil {
		r = &Reason{
			Code: wire.Code, Severity: wire.Severity, Remedy: "upgrade kubectl fairlead to see an explanation",
			Sentence: "the speaker reports " + strings.ReplaceAll(wire.Code, "%", "") + strings.Repeat(" %q", len(wire.Arguments)),
		}
	}
	args := model.Map(wire.Arguments, func(arg string) any { return arg })
	*p = Problem{Finding: r.For(args...), VIP: wire.VIP, Service: wire.Service}
	return nil
}
