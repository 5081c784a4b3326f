package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
)

// schedulersWithoutFlags lists the IPVS schedulers that take no scheduler flags, according to ipvsadm(8).
var schedulersWithoutFlags = []v1alpha1.Scheduler{
	"rr", "wrr", "lc", "wlc", "lblc", "lblcr", "dh", "sed", "nq", "fo", "ovf",
}

// schedulerOf returns the IPVS scheduler of a frontend. The default is mh (Maglev hashing). With session affinity, mh
// hashes only the client's address, without the port. So after the VIP has moved, the new node sends each client to the
// same backend as before, even though it lacks the old node's IPVS persistence entries.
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
