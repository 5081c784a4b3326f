package health

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// listProblems returns the backend problems that "kubectl fairlead status" should show even though the Service works.
func (m *Monitor) listProblems() (all []reason.Problem) {
	add := func(port model.Frontend, f *v1alpha1.Frontend, found reason.Finding) {
		all = append(all, reason.Problem{Finding: found, VIP: port.Addr, Service: serviceOf(f).String()})
	}
	for _, addr := range slices.SortedFunc(maps.Keys(m.degradedVIPs), netip.Addr.Compare) {
		vip := m.degradedVIPs[addr]
		for port, f := range vip.frontends() {
			ejected, down := vip.unhealthyBackends(port)
			if len(ejected) > 0 {
				add(port, f, reason.BackendEjected.For(portName(f), m.nameBackends(f, ejected, len(ejected))))
			}
			if len(down) > 0 && vip.ReportsBackends {
				add(port, f, reason.BackendFailsCheck.For(portName(f), m.nameBackends(f, down, len(down))))
			}
		}
	}
	for _, port := range m.findings.Unused {
		if f := m.config.Find(port.Addr).frontend(port); f != nil {
			add(port, f, reason.PortUnused.For(portName(f)))
		}
	}
	for _, refused := range m.findings.Refused {
		if f := m.config.Find(refused.Frontend.Addr).frontend(refused.Frontend); f != nil {
			add(refused.Frontend, f, reason.ClientRefused.For(portName(f), refused.Client))
		}
	}
	return all
}
