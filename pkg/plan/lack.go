package plan

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// frontendNeeds reports whether a node needs a kernel module of model.MissingModule to balance a frontend.
func frontendNeeds(frontend *v1alpha1.Frontend, module string) bool {
	switch {
	case module == "" || frontend.IsDelegated():
		return false
	case module == model.ModuleMaglev:
		return frontend.Scheduler == "" || string(frontend.Scheduler) == model.Maglev.Name
	}
	return true
}

func needs(vip *v1alpha1.VIP, module string) bool {
	return module != "" &&
		slices.ContainsFunc(vip.Spec.Frontends, func(f v1alpha1.Frontend) bool { return frontendNeeds(&f, module) })
}

// lackFor finds what a kernel lacks for a VIP.
func lackFor(vip *v1alpha1.VIP, lack model.MissingModule) reason.Finding {
	if !needs(vip, lack.Module) {
		return reason.Finding{}
	}
	return DescribeMissingModule(lack)
}

// DescribeMissingModule describes what a kernel lacks, with the settings that do without it.
func DescribeMissingModule(lack model.MissingModule) reason.Finding {
	switch {
	case lack.Module == "":
		return reason.Finding{}
	case lack.Module != model.ModuleMaglev:
		return reason.NoIPVS.For()
	case lack.Instead == "":
		return reason.NoMaglev.For("forwarding ServiceProxy")
	}
	return reason.NoMaglev.For("scheduler " + lack.Instead)
}

// withoutLack leaves out what the kernel cannot hold. The node is then no candidate, and its heartbeat says why.
func (f frontendPlan) withoutLack(frontend *v1alpha1.Frontend, lack model.MissingModule) frontendPlan {
	if f.receiver != nil || !frontendNeeds(frontend, lack.Module) {
		return f
	}
	return frontendPlan{
		server: f.server, unneeded: true, ranges: f.ranges, barred: f.barred, count: f.count, places: f.places,
	}
}
