package datapath

import (
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// marks are the marks of Fairlead's IPVS services. Other programs may have services with similar marks,
// such as a speaker beside fairlead-lb. The key is the mark for clients outside the cluster.
type marks map[model.Mark]bool

func marksOf(list ...model.Mark) marks {
	m := marks{}
	for _, mark := range list {
		m[mark.Outside()] = true
	}
	return m
}

func (m marks) add(servers []model.VirtualService) {
	for _, server := range servers {
		if server.Mark != 0 {
			m[server.Mark.Outside()] = true
		}
	}
}

// withoutForeign removes the servers of the kernel that have no wanted frontend (see ipvs.Named), and a
// mark that Fairlead did not use.
func (m marks) withoutForeign(have []model.VirtualService) []model.VirtualService {
	return slices.DeleteFunc(have, func(server model.VirtualService) bool {
		return server.Mark != 0 && server.Addr.IsUnspecified() && !m[server.Mark.Outside()]
	})
}
