package ipvs

import (
	"errors"
	"fmt"
	"slices"
)

// Another program may delete a virtual service that has open connections. Their packets keep arriving while Fairlead
// restores the virtual service. A hash scheduler with only some backends would choose the wrong backend. That backend
// would reset the connection.
//
// So a new virtual service gets the backends first and the scheduler last. Without a scheduler, IPVS answers with
// ICMP port unreachable. This error does not end an open TCP connection (RFC 5927).

// noScheduler is the kernel's name for no scheduler (net/netfilter/ipvs/ip_vs_ctl.c, ip_vs_add_service).
const noScheduler = "none"

// AddsHashedService reports whether changes only add one virtual service with a hash scheduler, and several backends
// for it. Apply then sets the scheduler last, so that all backends start to get connections at the same time.
func AddsHashedService(changes []Change) bool {
	if len(changes) <= 2 || changes[0].Op != AddService || changes[0].Scheduler.Slots() == 0 {
		return false
	}
	return !slices.ContainsFunc(changes, func(c Change) bool { return c.Frontend != changes[0].Frontend })
}

// addWithoutScheduler adds a virtual service that has no scheduler. It fails if the virtual service exists.
func (k *Kernel) addWithoutScheduler(add Change) error {
	service, err := toService(add.virtualService())
	if err != nil {
		return err
	}
	service.SchedName = noScheduler
	return k.withHandle(func(h handle) error { return h.NewService(service) })
}

// addBackendsAndScheduler adds the backends to a service that addWithoutScheduler has created, and then sets its scheduler. If
// the kernel rejects the scheduler, addBackendsAndScheduler deletes the service again.
func (k *Kernel) addBackendsAndScheduler(add Change, backends []Change) (applied int, err error) {
	applied, err = applyAll(backends, k.apply)
	edit := add
	edit.Op = EditService
	if refused := k.apply(edit); refused != nil {
		undeleted := k.apply(Change{Op: DeleteService, Frontend: add.Frontend})
		return 0, errors.Join(fmt.Errorf("%s: %w", add, refused), undeleted)
	}
	return applied + 1, err
}
