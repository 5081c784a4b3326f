package ipvs

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/model"
)

// Diff returns the changes that turn the existing virtual services into the wanted virtual services. An unwanted
// virtual service is deleted only if the function owned returns true for its address. A wanted virtual service is
// updated even if another program created the virtual service.
//
// The order of the changes depends only on the contents of the arguments. Frontends are in ascending order. Within a
// frontend, changes that add capacity come before changes that remove capacity, unless the scheduler's hash table is
// too small for the old and the new backends together. Deletions of whole virtual services come last.
func Diff(want, have []model.VirtualService, owned func(netip.Addr) bool) []Change {
	want = model.Sorted(want, model.CompareVirtualServices)
	have = model.Sorted(have, model.CompareVirtualServices)
	var changes, deletes []Change
	for w, h := range model.Pairs(want, have, model.CompareVirtualServices) {
		switch {
		case len(h) == 0:
			changes = addVirtualService(changes, w[0])
		case len(w) > 0:
			changes = editVirtualService(changes, w[0], h[0])
		case owned(h[0].Addr):
			deletes = append(deletes, Change{Op: DeleteService, Frontend: h[0].Frontend})
		}
	}
	return append(changes, deletes...)
}

// sortedBackends returns the backends in a fixed order. All nodes must add them in the same order, because the hash
// table of the mh scheduler depends on it.
func sortedBackends(backends []model.Backend) []model.Backend {
	return model.Sorted(backends, model.Backend.Compare)
}

// addVirtualService adds a virtual service and its backends.
func addVirtualService(changes []Change, s model.VirtualService) []Change {
	changes = append(changes, Change{Op: AddService, Frontend: s.Frontend, Scheduling: s.Scheduling})
	for _, b := range sortedBackends(s.Backends) {
		changes = addBackend(changes, s, b)
	}
	return changes
}

// addBackend appends the changes that add a backend. With the mh scheduler, a draining backend (weight 0) is added with
// weight 1 and then set to 0, although the scheduler may choose it in between.
//
// The reason is that mh computes its hash table from the last non-zero weight of each backend (ip_vs_mh.c,
// last_weight). A backend that drains thus keeps its place in the table, and the other backends keep their flows. A
// backend that is added with weight 0 would get no place. This node's table would then differ from that of a node that
// already had the backend before it drained. In a test, that moved 166 of 1500 flows.
func addBackend(changes []Change, s model.VirtualService, b model.Backend) []Change {
	if b.Weight == 0 && s.Scheduler.Name == model.MaglevByPort.Name {
		weighted := b
		weighted.Weight = 1
		changes = append(changes, Change{Op: AddBackend, Frontend: s.Frontend, Backend: weighted})
		return append(changes, Change{Op: EditBackend, Frontend: s.Frontend, Backend: b})
	}
	return append(changes, Change{Op: AddBackend, Frontend: s.Frontend, Backend: b})
}

// editVirtualService changes a virtual service in place. Deleting and adding the virtual service would break its
// connections.
func editVirtualService(changes []Change, want, have model.VirtualService) []Change {
	if want.Equal(have) {
		return changes
	}
	if want.Scheduling != have.Scheduling {
		changes = append(changes, Change{Op: EditService, Frontend: want.Frontend, Scheduling: want.Scheduling})
	}

	var added, edits, deletes []Change
	for w, h := range model.Pairs(sortedBackends(want.Backends), sortedBackends(have.Backends),
		model.Backend.Compare) {
		switch {
		case len(h) == 0:
			added = addBackend(added, want, w[0])
		case len(w) == 0:
			deletes = append(deletes,
				Change{Op: DeleteBackend, Frontend: want.Frontend, Backend: h[0]})
		case w[0] != h[0]:
			edits = append(edits, Change{Op: EditBackend, Frontend: want.Frontend, Backend: w[0]})
		}
	}

	if slots := want.Scheduler.Slots(); slots > 0 && len(have.Backends)+len(added) > slots {
		// The scheduler's hash table cannot hold the old and the new backends together, so delete first.
		return slices.Concat(changes, deletes, added, edits)
	}
	return slices.Concat(changes, added, edits, deletes)
}

// After returns what a virtual service looks like once changes have been applied to it. All changes must be for the
// same frontend. have and the result hold that one service, or are empty if it does not exist.
func After(have []model.VirtualService, changes []Change) []model.VirtualService {
	if len(changes) == 0 {
		return have
	}

	backends := map[netip.AddrPort]model.Backend{}
	var vs model.VirtualService
	for _, before := range have {
		vs = before
		for _, b := range before.Backends {
			backends[b.Addr] = b
		}
	}

	for _, c := range changes {
		switch c.Op {
		case AddService, EditService:
			vs = c.virtualService()
		case DeleteService:
			return nil
		case AddBackend, EditBackend:
			backends[c.Backend.Addr] = c.Backend
		case DeleteBackend:
			delete(backends, c.Backend.Addr)
		}
	}

	vs.Backends = slices.SortedFunc(maps.Values(backends), model.Backend.Compare)
	return []model.VirtualService{vs}
}
