package reason

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// Wording selects the terms used in messages: those for a Kubernetes cluster, or those for fairlead-lb. A format offers
// both alternatives as in {kubectl fairlead|fairlead-lb}, and {node} is short for {node|host}. Arguments, such as
// names, are never changed.
type Wording uint8

// The wordings.
const (
	InCluster Wording = iota
	OnHosts
)

var alternatives = regexp.MustCompile(`\{([^{|}]*)\|([^{|}]*)\}`)

// Choose replaces each {cluster|fairlead-lb} pair in a format with the alternative for this wording.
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

// Sprintf is like fmt.Sprintf, but first applies the wording to the format and to any Finding among the arguments.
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
