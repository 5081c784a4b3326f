package convert

import (
	"fmt"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// Note reports a part of the input that has no equivalent or needs attention. Empty fields do not
// appear in the text.
type Note struct {
	Object  string // kind/namespace/name, or kind/name
	Field   string // the path of the field in the object
	Value   string
	Problem string
	Remedy  string
}

// String returns one line: object: field "value" problem. Remedy.
func (n Note) String() string {
	var b strings.Builder
	if n.Object != "" {
		b.WriteString(n.Object + ": ")
	}
	if n.Field != "" {
		b.WriteString(n.Field + " ")
	}
	if n.Value != "" {
		fmt.Fprintf(&b, "%q ", yamlfile.Shorten(n.Value))
	}

	b.WriteString(n.Problem + ".")
	if n.Remedy != "" {
		b.WriteString(" " + strings.ToUpper(n.Remedy[:1]) + n.Remedy[1:])
		if !strings.HasSuffix(n.Remedy, "?") {
			b.WriteString(".")
		}
	}

	return strings.Map(yamlfile.Printable, b.String())
}
