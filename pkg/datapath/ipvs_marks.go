package datapath

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// marks are the firewall marks (fwmark) of Fairlead's virtual services. Other programs may have virtual services
// with similar marks, such as a speaker beside fairlead-lb. The key is the mark for clients outside the cluster.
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

// withoutForeign removes the virtual services of the kernel that have no wanted frontend (see ipvs.Named), and a
// mark that Fairlead did not use.
func (m marks) withoutForeign(have []model.VirtualService) []model.VirtualService {
	return slices.DeleteFunc(have, func(service model.VirtualService) bool {
		return service.Mark != 0 && service.Addr.IsUnspecified() && !m[service.Mark.Outside()]
	})
}
