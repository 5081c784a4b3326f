package datapath

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// markSet is the set of firewall marks (fwmark) of Fairlead's virtual services. It is used to distinguish these services
// from those of other programs with similar marks, for example when a speaker and fairlead-lb share a host. A frontend
// has a pair of marks that differ in the last bit. The set stores only one mark of each pair, the one that the method
// Mark.Outside returns.
type markSet map[model.Mark]bool

func newMarkSet(list ...model.Mark) markSet {
	m := markSet{}
	for _, mark := range list {
		m[mark.Outside()] = true
	}
	return m
}

func (m markSet) addFromServices(services []model.VirtualService) {
	for _, service := range services {
		if service.Mark != 0 {
			m[service.Mark.Outside()] = true
		}
	}
}

// filterOwnServices removes other programs' fwmark services from a list that was read from the kernel. A service belongs
// to another program if its mark is not in m and it still has the unspecified address, which means that the function
// ipvs.Named found no wanted frontend with that mark.
func (m markSet) filterOwnServices(have []model.VirtualService) []model.VirtualService {
	return slices.DeleteFunc(have, func(service model.VirtualService) bool {
		return service.Mark != 0 && service.Addr.IsUnspecified() && !m[service.Mark.Outside()]
	})
}
