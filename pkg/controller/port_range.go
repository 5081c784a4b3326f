package controller

import (
	"fmt"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// portRangeRefusal says why a port range cannot work with its other settings, or returns "".
func portRangeRefusal(f v1alpha1.Frontend) string {
	var cause string
	switch {
	case !f.IsRange():
		return ""
	case wantsServiceProxy(f):
		cause = "the service proxy knows no port ranges: choose another forwarding than ServiceProxy"
	case f.NeedsHeader():
		cause = "the relay for the PROXY protocol takes no port ranges: name the ports that need a header in annotation " +
			viprequest.AnnotationProxyProtocol + ", as in v2:80,443"
	case f.Backends != nil && (f.Backends.Kind == v1alpha1.BackendNodes || f.Backends.Kind == v1alpha1.BackendNodePort):
		cause = reason.RangeToNodes.For(f.Backends.Kind).String()
	default:
		return ""
	}
	return fmt.Sprintf("port range %s stays closed, because %s", f.Ports(), cause)
}

// keptRanges returns the parts of a refused range that the Service had before, so that a range that grows into the ports of
// another Service keeps working.
func keptRanges(wanted v1alpha1.Frontend, old, others []v1alpha1.Frontend) (kept []v1alpha1.Frontend) {
	for _, was := range old {
		if !was.IsRange() || !was.Overlaps(&wanted) {
			continue
		}
		part := wanted
		part.Port, part.EndPort = max(was.Port, wanted.Port), min(was.EndPort, wanted.EndPort)
		if !hasPortConflict(others, part) {
			kept = append(kept, part)
		}
	}
	return kept
}
