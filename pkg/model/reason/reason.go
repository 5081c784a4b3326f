// Package reason defines the reasons why a VIP is unreachable, or why a node does not serve it. Each Reason is declared
// once, with its code, severity, description and remedy. A Finding is a Reason with arguments, and is converted to text
// only when it is printed. The speakers, the controller, "kubectl fairlead" and fairlead-lb all use these messages, and
// Judge makes sure that they reach the same verdict.
package reason

import (
	"errors"
	"strings"
)

// Reason is the message template for one kind of problem or state.
type Reason struct {
	// Code identifies the reason in JSON output, conditions and events. Several Reasons can share a code, if they are
	// variants of the same condition reason.
	Code     string
	Severity Severity
	// Effect describes what clients experience. It is printed after the address, as in "192.0.2.1 is unreachable".
	Effect string
	// Sentence describes the cause, and Remedy the fix, starting with the likeliest one. Both are formats for
	// Wording.Sprintf, and share the arguments of For. Both start in lower case, have no final period, and may consist
	// of several sentences.
	Sentence, Remedy string
}

// Finding is a reason with its arguments. Findings can be compared by ==. The zero Finding means that nothing was found.
type Finding struct {
	Reason  *Reason
	details any // nil, arguments or quotation
	wording Wording
	remedy  any // nil, or the Finding whose remedy is used instead (see WithRemedy)
}

// quotation is a finished message from another program, which is used instead of the Reason's formats.
type quotation struct{ sentence, remedy string }

// For returns a finding with arguments. An argument may be another Finding.
func (r *Reason) For(args ...any) Finding { return Finding{Reason: r, details: pack(args)} }

// As returns a finding with a finished text that already includes any remedy, such as a kernel error or a message from
// a heartbeat or a condition.
func (r *Reason) As(text string) Finding { return r.Quoting(text, "") }

// Quoting is like As, for a text whose remedy is available separately.
func (r *Reason) Quoting(sentence, remedy string) Finding {
	return Finding{Reason: r, details: quotation{sentence, remedy}}
}

// WithRemedy returns a copy of the finding that has the remedy of another one. Use it if the facts rule out a part of
// the general remedy. The reason and the arguments stay the same, because programs read them.
func (f Finding) WithRemedy(chosen Finding) Finding {
	f.remedy = chosen
	return f
}

// ChosenRemedy returns the argument of WithRemedy, or the zero value.
func (f Finding) ChosenRemedy() Finding {
	chosen, _ := f.remedy.(Finding)
	return chosen
}

// Found reports whether f is not the zero Finding.
func (f Finding) Found() bool { return f.Reason != nil }

// IsFault reports whether the finding has the severity Fault, rather than being a note or empty.
func (f Finding) IsFault() bool { return f.Found() && f.Reason.Severity == Fault }

// Code returns the code of the reason, or "".
func (f Finding) Code() string {
	if !f.Found() {
		return ""
	}
	return f.Reason.Code
}

// In returns a copy of the finding that is printed with the terms for a cluster or for fairlead-lb.
func (f Finding) In(wording Wording) Finding {
	f.wording = wording
	return f
}

// Sentence returns the description of the problem, without the remedy.
func (f Finding) Sentence() string {
	sentence, _ := f.print()
	return sentence
}

// Remedy returns the advice for fixing the problem. It may be empty.
func (f Finding) Remedy() string {
	_, remedy := f.print()
	return remedy
}

// String returns the description followed by the remedy. Like an error string, it starts in lower case so that it can
// be embedded. Use Sentences to turn it into a complete message.
func (f Finding) String() string {
	sentence, remedy := f.print()
	if remedy == "" {
		return sentence
	}
	return sentence + ". " + capitalize(remedy)
}

func (f Finding) print() (sentence, remedy string) {
	sentence, remedy = f.format()
	if chosen, is := f.remedy.(Finding); is {
		remedy = chosen.In(f.wording).Remedy()
	}
	return sentence, remedy
}

func (f Finding) format() (sentence, remedy string) {
	if !f.Found() {
		return "", ""
	}
	switch details := f.details.(type) {
	case nil:
		return f.wording.Choose(f.Reason.Sentence), f.wording.Choose(f.Reason.Remedy)
	case quotation:
		return strings.TrimSuffix(details.sentence, "."), strings.TrimSuffix(details.remedy, ".")
	}
	// Format the sentence and the remedy in one call, because the remedy consumes the arguments that the sentence has
	// not used. The separator splits them again.
	const between = "\x00\x00"
	text := f.wording.Sprintf(f.Reason.Sentence+between+f.Reason.Remedy, unpack(f.details)...)
	sentence, remedy, _ = strings.CutLast(text, between)
	return Continued(sentence), Continued(remedy)
}

// Err returns the finding as an error, or nil if nothing was found.
func (f Finding) Err() error {
	if !f.Found() {
		return nil
	}
	return &Error{f}
}

// Error is a Finding as an error.
type Error struct{ Finding }

func (e *Error) Error() string { return e.String() }

// Is reports whether an error, or one that it wraps, has this reason.
func (r *Reason) Is(err error) bool {
	found, ok := errors.AsType[*Error](err)
	return ok && found.Reason == r
}

// About returns the complete message about an address: the effect on clients, the cause and the remedy.
func (f Finding) About(address string) string {
	return Sentences(address+" "+f.Reason.Effect, f.String())
}
