package reason

import (
	"encoding/json"
	"net/netip"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
)

// Severity says whether a reason makes a status unhealthy.
type Severity uint8

// The severities.
const (
	// Fault is confirmed, and makes a status unhealthy.
	Fault Severity = iota
	// Note may do harm, or may be intended.
	Note
)

// MarshalText returns the word that status has for the severity.
func (s Severity) MarshalText() ([]byte, error) {
	if s == Note {
		return []byte("note"), nil
	}
	return []byte("problem"), nil
}

// UnmarshalText takes an unknown severity of a later release for a note.
func (s *Severity) UnmarshalText(text []byte) error {
	*s = Note
	if string(text) == "problem" {
		*s = Fault
	}
	return nil
}

// Problem is a finding that a speaker reports about its node. Its reason must be declared by fault or note.
type Problem struct {
	Finding
	// VIP and Service ("namespace/name") are set unless the problem concerns all of them.
	VIP     netip.Addr
	Service string
}

// declared has the reasons of problems by code. Only declarations write it.
var declared = map[string]*Reason{}

// fault declares the reason of a Problem. Other releases read its arguments, so other arguments need a new code.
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

// Unlisted stands for the problems for which a heartbeat has no room.
var Unlisted = note("Unlisted", "the speaker has too many problems with the reason %s to list them all, so only the first %d are shown", "")

// wireProblem is a Problem in a heartbeat.
type wireProblem struct {
	Code      string     `json:"code"`
	Severity  Severity   `json:"severity"`
	VIP       netip.Addr `json:"vip,omitzero"`
	Service   string     `json:"service,omitempty"`
	Arguments []string   `json:"arguments,omitempty"`
}

// maxArgument limits an argument in a heartbeat, in bytes. An error of the kernel may be of any length.
const maxArgument = 400

// MarshalJSON writes the values of the problem, and no sentence.
func (p Problem) MarshalJSON() ([]byte, error) {
	cut := func(arg string) string { return strings.ToValidUTF8(arg[:min(len(arg), maxArgument)], "") }
	return json.Marshal(wireProblem{p.Reason.Code, p.Reason.Severity, p.VIP, p.Service, model.Map(p.Arguments(), cut)})
}

// UnmarshalJSON also reads a problem of a later release, which keeps its code, its severity and its arguments.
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
