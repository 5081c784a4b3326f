package ipvs

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/moby/ipvs"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// probeMark is the firewall mark of the service that New adds and removes. The service gets no
// traffic, because no rule sets the mark.
const probeMark uint32 = 0x0fa17ead

// checkIPVSWorks checks that IPVS works: it adds a fwmark service with the default scheduler, reads it back and removes it.
// Without IPVS, the requests of the moby/ipvs library reach no handler in the kernel, and the library treats the empty
// acknowledgement as success. Only reading a single service back reveals that IPVS is missing.
func (k *Kernel) checkIPVSWorks() error {
	err := k.tryScheduler(model.Scheduler{Name: model.Maglev.Name})
	if errors.Is(err, unix.ENOENT) {
		// ENOENT means that only the scheduler is missing. That error comes from IPVS, so IPVS itself works.
		return nil
	}
	return err
}

// FallbackSchedulers are the schedulers to use if the kernel does not have the default one, best first. They suit most
// Services.
var FallbackSchedulers = []string{"wrr", "rr", "wlc", "lc", "sh"}

// MissingModule reports whether the module of the default scheduler (mh) is missing, and which fallback scheduler the
// kernel has instead.
func (k *Kernel) MissingModule() model.MissingModule {
	// Only ENOENT means that the scheduler is missing. Other errors are left for Apply to report.
	if !errors.Is(k.tryScheduler(model.Scheduler{Name: model.Maglev.Name}), unix.ENOENT) {
		return model.MissingModule{}
	}
	return model.MissingModule{Module: model.ModuleMaglev, Instead: k.fallbackScheduler()}
}

// fallbackScheduler returns a scheduler that the kernel has, or "".
func (k *Kernel) fallbackScheduler() string {
	for _, name := range FallbackSchedulers {
		if k.tryScheduler(model.Scheduler{Name: name}) == nil {
			return name
		}
	}
	return ""
}

// HasScheduler reports whether the kernel has a scheduler, without adding a service. It tries to add a service with the
// invalid prefix length 0. The kernel looks up the scheduler, loads its module if necessary, and only then rejects the
// prefix length (ip_vs_add_service in net/netfilter/ipvs/ip_vs_ctl.c).
func (k *Kernel) HasScheduler(name string) (bool, error) {
	invalid := &ipvs.Service{AddressFamily: unix.AF_INET6, Netmask: 0, FWMark: probeMark, SchedName: name}
	err := k.withHandle(func(h handle) error { return h.NewService(invalid) })
	switch {
	case errors.Is(err, unix.EINVAL):
		return true, nil
	case errors.Is(err, unix.ENOENT):
		return false, nil
	}
	return false, fmt.Errorf("ask IPVS for scheduler %s: %w", name, cmp.Or(err, ErrNoIPVS))
}

// tryScheduler adds a service with the scheduler, reads the service back and removes it.
func (k *Kernel) tryScheduler(scheduler model.Scheduler) error {
	service := &ipvs.Service{
		AddressFamily: unix.AF_INET, Netmask: netmask4, FWMark: probeMark,
		SchedName: scheduler.Name, Flags: scheduler.Flags,
	}

	err := k.withHandle(func(h handle) error {
		// Ignore EEXIST, which means that an earlier process left the same test service behind.
		if err := h.NewService(service); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add a service: %w", err)
		}
		_, readErr := h.GetService(service)
		if err := ignoreMissing(h.DelService(service)); err != nil {
			return fmt.Errorf("remove a service: %w", err)
		}

		if errno := unix.Errno(0); readErr != nil && !errors.As(readErr, &errno) {
			return ErrNoIPVS // the reply was empty, so no IPVS handler got the request
		}
		if readErr != nil {
			return fmt.Errorf("read a service back: %w", readErr)
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("probe IPVS: %w", err)
	}
	return nil
}
