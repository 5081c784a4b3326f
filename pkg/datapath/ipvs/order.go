package ipvs

import (
	"fmt"
	"slices"

	"github.com/moby/ipvs"

	"github.com/fairlead/fairlead/pkg/model"
)

// The hash table of mh depends on the order in which the backends were added (ip_vs_mh_populate). That matters most with
// IPv6, because mh hashes the XOR of the four words of an address: 2001:db8::5 and 2001:db8:0:1::4 compete for every slot.
//
// The only way to move a backend is to delete it and add it again, which puts it last. While expire_nodest_conn is 0, it
// returns with its connections (ip_vs_trash_get_dest). In between, their packets are dropped, and new connections go to the
// other backends.

// maxReinserted is the number of backends that may be missing at once. Moving them one by one would be too slow on Linux 7.3,
// where adding a backend waits for an RCU grace period after its deletion.
const maxReinserted = 32

// Reinsertions returns the changes that put the backends of a virtual service with the scheduler mh into ascending order. added
// is the result of BackendsAsAdded. Each group of changes is for one call of ApplyAtOnce, and leaves most backends in place.
func Reinsertions(f model.Frontend, added []model.Backend) (groups [][]Change) {
	misplaced := sortedBackends(added)
	serving := 0
	for _, b := range added {
		if b == misplaced[0] {
			misplaced = misplaced[1:]
		}
		if b.Weight > 0 {
			serving++
		}
	}

	service := model.VirtualService{Frontend: f, Scheduling: model.Scheduling{Scheduler: model.Maglev}}
	for backends := range slices.Chunk(misplaced, min(max(serving/3, 1), maxReinserted)) {
		var changes []Change
		for _, b := range backends {
			changes = append(changes, Change{Op: DeleteBackend, Frontend: f, Backend: b})
		}
		for _, b := range backends {
			changes = addBackend(changes, service, b)
		}
		groups = append(groups, changes)
	}
	return groups
}

// BackendsAsAdded returns the backends of a virtual service in the order in which they were added.
func (k *Kernel) BackendsAsAdded(f model.Frontend) ([]model.Backend, error) {
	service, err := k.getService(f)
	if service == nil {
		return nil, err
	}
	backends, err := k.listBackendsNewestFirst(service)
	if err != nil {
		return nil, fmt.Errorf("list the destinations of IPVS service %s: %w", describeFrontend(f), err)
	}
	slices.Reverse(backends)
	return backends, nil
}

// destinationWrite is a Change of a backend in the kernel's form.
type destinationWrite struct {
	op          Op
	destination *ipvs.Destination
}

// ApplyAtOnce changes backends of one virtual service in a single system call, so that a process that is killed or
// stopped makes either all changes or none. The kernel continues after a change that fails.
func (k *Kernel) ApplyAtOnce(changes []Change) error {
	service, err := toService(changes[0].virtualService())
	if err != nil {
		return err
	}
	writes := model.Map(changes, func(c Change) destinationWrite { return destinationWrite{c.Op, toDestination(c.Backend)} })
	return k.withHandle(func(h handle) error { return h.WriteDestinations(service, writes) })
}
