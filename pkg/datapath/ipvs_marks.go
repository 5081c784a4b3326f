package datapath

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// marks is the set of firewall marks (fwmark) of Fairlead's virtual services. It tells them from services of other
// programs with similar marks, for example when a speaker and fairlead-lb share a host. A frontend owns two marks that
// differ in the last bit, and the key for both is Mark.Outside.
type marks map[model.Mark]bool

func marksOf(list ...model.Mark) marks {
	m := marks{}
	for _, mark := range list {
		m[mark.Outside()] = true
	}
	return m
}

func (m marks) add(services []model.VirtualService) {
	for _, service := range services {
		if service.Mark != 0 {
			m[service.Mark.Outside()] = true
		}
	}
}

// withoutForeign removes other programs' fwmark services from a list that was read from the kernel. A service is
// foreign if ipvs.Named matched no wanted frontend to it, and its mark is not in m.
func (m marks) withoutForeign(have []model.VirtualService) []model.VirtualService {
	return slices.DeleteFunc(have, func(service model.VirtualService) bool {
		return service.Mark != 0 && service.Addr.IsUnspecified() && !m[service.Mark.Outside()]
	})
}
