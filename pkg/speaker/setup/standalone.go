package setup

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
)

// OpenConnections counts the connections of each backend for fairlead-lb, whose kernel always has IPVS.
func (l *Layers) OpenConnections(f model.Frontend) (map[netip.AddrPort]int, error) {
	return l.ipvs.OpenConnections(f)
}

// SchedulerWithoutMaglev returns a scheduler of this kernel if it lacks the default one, and otherwise "".
// It loads no module, and without IPVS only the list of modules can tell.
func SchedulerWithoutMaglev() v1alpha1.Scheduler {
	s := survey{modules: hostModules()}
	if exists("/proc/net/ip_vs") {
		if kernel, err := ipvs.New(ipvs.Config{}); err == nil {
			defer kernel.Close()
			s.ipvs = kernel
		}
	}
	isMissing := func(scheduler v1alpha1.Scheduler) bool {
		missing, _ := s.missingSchedulers([]string{schedulerPrefix + string(scheduler)})
		return len(missing) > 0
	}
	if !isMissing(v1alpha1.Scheduler(model.Maglev.Name)) {
		return ""
	}
	for _, scheduler := range ipvs.FallbackSchedulers {
		if !isMissing(v1alpha1.Scheduler(scheduler)) {
			return v1alpha1.Scheduler(scheduler)
		}
	}
	return ""
}
