package reason

import (
	"fmt"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// arguments is a linked list of values. Unlike a slice it can be compared by ==, which the speaker does with its rows.
type arguments struct {
	first any // a word or a Finding
	rest  any // nil or arguments
}

// word is an argument as text. It fits any verb, because a number that comes from a heartbeat is text, too.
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

// Arguments returns the arguments of For as text.
func (f Finding) Arguments() (texts []string) {
	for _, arg := range unpack(f.details) {
		texts = append(texts, f.wording.Sprintf("%s", arg))
	}
	return texts
}

var (
	joined = &Reason{Sentence: "%s%s%s"}
	// Quoted is for a text that has no reason in the list, such as an error of the kernel.
	Quoted = &Reason{}
)

// Join makes one finding of several, in the form of model.JoinFew. A single finding stays as it is.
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
