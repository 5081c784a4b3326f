package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// schedulersWithoutFlags lists the IPVS schedulers without flags (ipvsadm(8)).
var schedulersWithoutFlags = []v1alpha1.Scheduler{
	"rr", "wrr", "lc", "wlc", "lblc", "lblcr", "dh", "sed", "nq", "fo", "ovf",
}

// schedulerOf returns the IPVS scheduler of a frontend. With session affinity, mh (Maglev hashing) hashes only the client's
// address, without the port. A new holder then sends each client to the same backend, even though it lacks the old holder's
// persistence entries.
func schedulerOf(frontend *v1alpha1.Frontend) (model.Scheduler, error) {
	name := frontend.Scheduler
	switch {
	case name == "" || string(name) == model.MaglevByPort.Name:
		if frontend.AffinitySeconds > 0 {
			return model.Maglev, nil
		}
		return model.MaglevByPort, nil
	case string(name) == model.SourceHash.Name:
		return model.SourceHash, nil
	case slices.Contains(schedulersWithoutFlags, name):
		return model.Scheduler{Name: string(name)}, nil
	}
	known := []string{model.MaglevByPort.Name, model.SourceHash.Name}
	for _, scheduler := range schedulersWithoutFlags {
		known = append(known, string(scheduler))
	}
	return model.Scheduler{}, fmt.Errorf("scheduler %q is not one of %s. Correct spec.scheduler of the VIPPool", name, strings.Join(known, ", "))
}
