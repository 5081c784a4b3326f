package reason

import (
	"fmt"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// arguments is a linked list of a Finding's arguments. It is not a slice, because the speaker compares Findings with
// ==.
type arguments struct {
	first any // a word or a Finding
	rest  any // nil or arguments
}

// word is an argument of a Finding that has been converted to text. It can be printed with any format verb, including
// %d. That is needed because a speaker's heartbeat carries all arguments as text, even numbers.
type word string

// Format implements fmt.Formatter.
func (w word) Format(to fmt.State, verb rune) {
	if verb == 'q' {
		fmt.Fprintf(to, "%q", string(w))
		return
	}
	fmt.Fprint(to, string(w))
}

func pack(args []any) (list any) {
	for _, arg := range slices.Backward(args) {
		switch arg := arg.(type) {
		case Finding:
			list = arguments{arg, list}
		case *Error:
			list = arguments{arg.Finding, list}
		case string:
			list = arguments{word(arg), list}
		default:
			list = arguments{word(fmt.Sprint(arg)), list}
		}
	}
	return list
}

func unpack(list any) (args []any) {
	for item, more := list.(arguments); more; item, more = item.rest.(arguments) {
		args = append(args, item.first)
	}
	return args
}

// Arguments returns the arguments that were passed to Reason.For, as text.
func (f Finding) Arguments() (texts []string) {
	for _, arg := range unpack(f.details) {
		texts = append(texts, f.wording.Sprintf("%s", arg))
	}
	return texts
}

var (
	joined = &Reason{Sentence: "%s%s%s"}
	// Quoted is the reason for a text that has no declared reason of its own, such as a kernel error. Use it with
	// Reason.As.
	Quoted = &Reason{}
)

// Join combines several findings into one that lists the first limit of them and counts the rest, like model.JoinFew. A
// single finding is returned unchanged.
func Join(all []Finding, separator string, limit int) (one Finding) {
	for i, found := range all {
		switch i {
		case 0:
			one = found
		case limit:
			return joined.For(one, "", model.JoinFew(nil, "", 0, len(all)-limit))
		default:
			one = joined.For(one, separator, found)
		}
	}
	return one
}
