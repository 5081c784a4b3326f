package controller

import (
	"fmt"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/compat"
)

// whyPortRangeIsUnsupported explains why a port range is incompatible with the frontend's other settings, or returns
// "".
func whyPortRangeIsUnsupported(f v1alpha1.Frontend) string {
	cause := compat.Of(&f).Incompatibility(compat.PortRange)
	if !cause.Found() {
		return ""
	}
	return fmt.Sprintf("port range %s is not served, because %s", f.Ports(), cause)
}

// previouslyServedPortRanges handles a requested port range that overlaps the ports of another Service. It returns the
// parts of that range that the Service's stored frontends already had. That way, a Service that extends its range too
// far keeps working on its old ports.
func previouslyServedPortRanges(
	wanted v1alpha1.Frontend, storedFrontends, otherFrontends []v1alpha1.Frontend,
) (kept []v1alpha1.Frontend) {
	for _, was := range storedFrontends {
		if !was.IsRange() || !was.Overlaps(&wanted) {
			continue
		}
		part := wanted
		part.Port, part.EndPort = max(was.Port, wanted.Port), min(was.EndPort, wanted.EndPort)
		if !hasPortConflict(otherFrontends, part) {
			kept = append(kept, part)
		}
	}
	return kept
}
