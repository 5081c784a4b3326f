package drain

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// synServices are the virtual services of model.Frontend.ForSYNs that may have connections, by port. The kernel does not
// know the port of such a service, so one of an earlier speaker is listed by ipvs.Key until the first plan.
type synServices map[model.Frontend]*synService

// synService is replaced whenever it may have got a new connection.
type synService struct {
	frontend model.Frontend
	getsSYNs bool
}

func synServicesIn(kernel []model.VirtualService) synServices {
	found := synServices{}
	for _, service := range kernel {
		if service.Mark.IsForSYNs() {
			found[ipvs.Key(service.Frontend)] = &synService{frontend: service.Frontend}
		}
	}
	return found
}

// updatedFor returns the services of an applied plan.
func (l synServices) updatedFor(result plan.Result) synServices {
	if len(result.WithSYNService) == 0 {
		return nil
	}
	next := synServices{}
	for _, port := range result.WithSYNService {
		vip := result.State.VIPs.Find(port.Addr)
		service, exists := vip.MarkedService(port, model.Mark.IsForSYNs)
		if !exists { // a port range takes the port's packets
			continue
		}
		now := synService{frontend: service.Frontend, getsSYNs: slices.Contains(vip.DivertedSYNs, port)}
		next[port] = &now
		if known := l[port]; known != nil && *known == now {
			next[port] = known
		}
	}
	return next
}

// KeepsSYNService implements plan.Snapshot.KeepsSYNService.
func (d *Tracker) KeepsSYNService(port model.Frontend) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.synServices) > 0 && (d.synServices[port] != nil || d.synServices[ipvs.Key(port.ForSYNs())] != nil)
}

// pruneIdleSYNServices gives up the services that have neither open connections nor get new ones.
func (d *Tracker) pruneIdleSYNServices() error {
	d.mu.Lock()
	services := maps.Clone(d.synServices)
	d.mu.Unlock()
	for port, service := range services {
		if service.getsSYNs {
			continue
		}
		counts, err := d.ipvs.OpenConnections(service.frontend)
		if err != nil {
			return err
		}
		maps.DeleteFunc(counts, func(_ netip.AddrPort, open int) bool { return open == 0 })
		if len(counts) == 0 {
			d.forgetSYNService(port, service)
		}
	}
	return nil
}

// forgetSYNService forgets a service, unless it may have got a connection since it was counted.
func (d *Tracker) forgetSYNService(port model.Frontend, counted *synService) {
	d.mu.Lock()
	if d.synServices[port] == counted {
		delete(d.synServices, port)
		d.drainEnded = true
	}
	d.mu.Unlock()
	d.notify()
}
