package outlier

import (
	"net/netip"
	"slices"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// Findings are the results of a Detector. The lists are sorted by port. Nobody may change them.
type Findings struct {
	// Ejected has the backends that shall get no new connections.
	Ejected map[model.PortBackend]bool
	// Unanswered has the ports whose clients keep failing for a confirmed reason.
	Unanswered []model.Unanswered
	// Unused has the ports that have never answered, beside one that does.
	Unused []model.Frontend
	// Refused has a client of each port at which some clients fail although no backend is known to be broken.
	Refused []RefusedClient
}

// RefusedClient is a client that gets no connection to a port.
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

// unanswered describes the broken backends that still get connections, if there are any.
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
