package outlier

import (
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// Findings are the results of a Detector. The lists are sorted by port. Callers must not modify them.
type Findings struct {
	// Ejected holds the backends that must not get new connections.
	Ejected map[model.PortBackend]bool
	// Unanswered lists the ports on which clients keep failing because of a confirmed fault.
	Unanswered []model.Unanswered
	// Unused lists the ports that have never answered a client, while another port of the same Service works.
	Unused []model.Frontend
	// Refused lists one example client for each port on which some clients fail although no backend is known to be
	// broken.
	Refused []RefusedClient
}

// RefusedClient is a client that cannot connect to a port.
type RefusedClient struct {
	Frontend model.Frontend
	Client   netip.Addr
}

func (f *Findings) add(p *port, now time.Time) {
	for _, b := range p.backends {
		if !b.ejected {
			continue
		}
		if f.Ejected == nil {
			f.Ejected = map[model.PortBackend]bool{}
		}
		f.Ejected[model.PortBackend{Frontend: p.Frontend(), Backend: b.addr}] = true
	}
	switch found, fails := p.unanswered(now); {
	case fails && !found.ConntrackFull && found.Symptom == "" && p.isUnused():
		f.Unused = append(f.Unused, p.Frontend())
	case fails:
		f.Unanswered = append(f.Unanswered, found)
	case p.unexplainedFailures.Lasts() && p.failingClient.IsValid():
		f.Refused = append(f.Refused, RefusedClient{p.Frontend(), p.failingClient})
	}
}

// unanswered describes how clients fail on the port, for the report to users. fails is true if there is something to
// report: the conntrack table is full, or a broken backend still gets connections.
func (p *port) unanswered(now time.Time) (found model.Unanswered, fails bool) {
	frontend := p.Frontend()
	found = model.Unanswered{VIP: frontend.Addr, Port: frontend.Port, Proto: frontend.Proto, ConntrackFull: p.conntrackFull}
	if p.conntrackFull {
		return found, true
	}
	failing := p.backendsThat((*backend).isBroken)
	first := slices.IndexFunc(failing, func(b *backend) bool {
		_, lasts := b.symptom(now)
		return lasts && !b.ejected
	})
	if first < 0 {
		return found, false
	}
	found.Symptom, _ = failing[first].symptom(now)
	found.Failed, found.All = len(failing), p.totalBackends
	found.OwnPods = p.Outliers.OwnPods
	seesAllBackends := !p.Outliers.OwnPods || (p.Held && !p.Routed)
	if isTotal := found.Failed == found.All && seesAllBackends && found.Symptom.ProvesOutage(); !isTotal {
		named := failing[:min(len(failing), model.NamedBackends+1)]
		found.Backends = model.Map(named, func(b *backend) netip.Addr { return b.addr.Addr() })
	}
	return found, true
}
