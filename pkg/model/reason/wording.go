package reason

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Wording chooses between the words for a cluster and those for the hosts of fairlead-lb. A format offers both as
// {kubectl fairlead|fairlead-lb}, and {node} is short for {node|host}. Arguments, such as names, are never changed.
type Wording uint8

// The wordings.
const (
	InCluster Wording = iota
	OnHosts
)

var alternatives = regexp.MustCompile(`\{([^{|}]*)\|([^{|}]*)\}`)

// Choose returns a format with one of each pair of alternatives.
func (w Wording) Choose(format string) string {
	if !strings.Contains(format, "{") {
		return format
	}
	format = strings.ReplaceAll(format, "{node}", "{node|host}")
	if w == OnHosts {
		return alternatives.ReplaceAllString(format, "$2")
	}
	return alternatives.ReplaceAllString(format, "$1")
}

// Sprintf is like fmt.Sprintf. The format and the findings among the arguments get the wording.
func (w Wording) Sprintf(format string, args ...any) string {
	worded := slices.Clone(args)
	for i, arg := range args {
		switch arg := arg.(type) {
		case Finding:
			worded[i] = arg.In(w)
		case *Error:
			worded[i] = arg.In(w)
		}
	}
	return fmt.Sprintf(w.Choose(format), worded...)
}
