package drain

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan"
)

// synServices tracks, by port, the SYN services that may still have connections. A SYN service is an extra IPVS service
// that receives a port's new connections (see model.Frontend.ForSYNs). The kernel identifies it only by its firewall
// mark and does not store its port. So the services that the previous speaker process left are keyed by ipvs.Key until
// the first plan.
type synServices map[model.Frontend]*synService

// synService is the state of one extra IPVS service for a port's new connections. Whenever the service may have
// received a connection, its *synService is replaced by a new one. By comparing pointers, the function forgetSYNService
// can thus tell that an earlier count of the connections is out of date.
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

// updatedFor returns the SYN services that exist after the given plan has been applied. Unchanged entries keep their
// pointers.
func (l synServices) updatedFor(result plan.Result) synServices {
	if len(result.WithSYNService) == 0 {
		return nil
	}
	next := synServices{}
	for _, port := range result.WithSYNService {
		vip := result.State.VIPs.Find(port.Addr)
		service, exists := vip.MarkedService(port, model.Mark.IsForSYNs)
		if !exists { // the port's packets go to the service of a port range instead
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

// KeepsSYNService reports whether a port's extra IPVS service for new connections may still have connections, so that
// the plan must keep it. It implements plan.Snapshot.KeepsSYNService.
func (d *Tracker) KeepsSYNService(port model.Frontend) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.synServices) > 0 && (d.synServices[port] != nil || d.synServices[ipvs.Key(port.ForSYNs())] != nil)
}

// connectionsOfPort returns the number of connections of each backend, including those in the port's SYN service.
func (d *Tracker) connectionsOfPort(port model.Frontend) (map[netip.AddrPort]int, error) {
	counts, err := d.ipvs.Connections(port)
	d.mu.Lock()
	service := d.synServices[port]
	d.mu.Unlock()
	if service == nil || err != nil {
		return counts, err
	}

	more, err := d.ipvs.Connections(service.frontend)
	for backend := range counts {
		counts[backend] += more[backend]
	}
	return counts, err
}

// pruneIdleSYNServices forgets the extra IPVS services for new connections (SYN services) that are no longer used: they
// have no open connections and receive no new ones. The next plan removes them from the kernel.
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

// forgetSYNService forgets a port's extra IPVS service for new connections, after the caller has counted no connections
// on it. If the port's entry is no longer the pointer counted, a connection may have arrived since, so the entry stays.
func (d *Tracker) forgetSYNService(port model.Frontend, counted *synService) {
	d.mu.Lock()
	if d.synServices[port] == counted {
		delete(d.synServices, port)
		d.drainEnded = true
	}
	d.mu.Unlock()
	d.notify()
}
