// Package reason lists why an address does not answer, and why a node does not serve it. Each reason is
// declared once, with its code, its severity, its sentence and its remedy. A Finding is a reason with its arguments, and
// becomes text only when it is printed. Speakers, the controller, the plugin of kubectl and fairlead-lb take their
// words from the list, and Judge gives all of them the same verdict.
package reason

import (
	"cmp"
	"errors"
	"strings"
)

// Reason is an entry of the list.
type Reason struct {
	// Code names the reason in JSON, conditions and events. Entries for one reason of a condition share their code.
	Code     string
	Severity Severity
	// Effect follows the address in a verdict, as in "192.0.2.1 is unreachable".
	Effect string
	// Sentence and Remedy are formats for Wording.Sprintf, and share the arguments of For. They say the cause and the fix,
	// the likeliest fix first. Both begin in lower case and have no final period, and may have several sentences.
	Sentence, Remedy string
}

// Finding is a reason with its arguments. Findings can be compared by ==. The zero Finding means that nothing was found.
type Finding struct {
	Reason  *Reason
	details any // nil, arguments or quotation
	wording Wording
	remedy  string // replaces the remedy of the reason: see AtVIP
}

// quotation is a text that another program has written.
type quotation struct{ sentence, remedy string }

// For returns a finding with arguments. An argument may be another Finding.
func (r *Reason) For(args ...any) Finding { return Finding{Reason: r, details: pack(args)} }

// As returns a finding whose text comes from elsewhere, and has its remedy: from the kernel, a
// heartbeat or a condition.
func (r *Reason) As(text string) Finding { return r.Quoting(text, "") }

// Quoting is like As, for a text whose remedy is known.
func (r *Reason) Quoting(sentence, remedy string) Finding {
	return Finding{Reason: r, details: quotation{sentence, remedy}}
}

// Found reports whether the finding has a reason.
func (f Finding) Found() bool { return f.Reason != nil }

// IsFault reports whether something was found that is more than a note.
func (f Finding) IsFault() bool { return f.Found() && f.Reason.Severity == Fault }

// Code returns the code of the reason, or "".
func (f Finding) Code() string {
	if !f.Found() {
		return ""
	}
	return f.Reason.Code
}

// In returns a finding that prints itself in a wording.
func (f Finding) In(wording Wording) Finding {
	f.wording = wording
	return f
}

// Sentence says what was found.
func (f Finding) Sentence() string {
	sentence, _ := f.print()
	return sentence
}

// Remedy says what to do. It may be empty.
func (f Finding) Remedy() string {
	_, remedy := f.print()
	return remedy
}

// String returns the sentence and the remedy. Like an error, it may follow other words: Sentences makes a whole message of it.
func (f Finding) String() string {
	sentence, remedy := f.print()
	if remedy == "" {
		return sentence
	}
	return sentence + ". " + capitalize(remedy)
}

func (f Finding) print() (sentence, remedy string) {
	sentence, remedy = f.format()
	return sentence, cmp.Or(f.remedy, remedy)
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
	const between = "\x00\x00" // one format, because the remedy takes the arguments that the sentence leaves
	text := f.wording.Sprintf(f.Reason.Sentence+between+f.Reason.Remedy, unpack(f.details)...)
	at := strings.LastIndex(text, between)
	return Continued(text[:at]), Continued(text[at+len(between):])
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

// About returns the verdict on an address: the effect, the sentence and the remedy.
func (f Finding) About(address string) string {
	return Sentences(address+" "+f.Reason.Effect, f.String())
}
