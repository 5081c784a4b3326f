package ipvs

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/moby/ipvs"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Connections returns the number of connections of each backend of a virtual service. The number includes
// opening and closing connections (ActiveConn and InActConn in ipvsadm), because a client may
// close its side and still wait for an answer. If the virtual service does not exist, the result is empty.
func (k *Kernel) Connections(f model.Frontend) (map[netip.AddrPort]int, error) {
	return k.countConnections(f, func(d *ipvs.Destination) int { return d.ActiveConnections + d.InactiveConnections })
}

// OpenConnections is like Connections, but counts only active connections (ActiveConn in ipvsadm), and so no closed
// ones. For UDP it counts all flows, because IPVS classifies every UDP flow as inactive.
func (k *Kernel) OpenConnections(f model.Frontend) (map[netip.AddrPort]int, error) {
	if f.Proto == model.UDP {
		return k.Connections(f)
	}
	return k.countConnections(f, func(d *ipvs.Destination) int { return d.ActiveConnections })
}

func (k *Kernel) countConnections(f model.Frontend, count func(*ipvs.Destination) int) (map[netip.AddrPort]int, error) {
	service, err := toService(model.VirtualService{Frontend: f})
	if err != nil {
		return nil, err
	}

	var destinations []*ipvs.Destination
	err = k.withHandle(func(h handle) (err error) {
		destinations, err = h.GetDestinations(service)
		return err
	})
	if err != nil && !errors.Is(err, unix.ESRCH) {
		return nil, fmt.Errorf("count the connections of IPVS service %s: %w", describeFrontend(f), err)
	}

	counts := make(map[netip.AddrPort]int, len(destinations))
	for _, d := range destinations {
		if addr, ok := netip.AddrFromSlice(d.Address); ok {
			counts[netip.AddrPortFrom(addr, d.Port)] = count(d)
		}
	}
	return counts, nil
}
