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

// probe adds a service for a firewall mark with the default scheduler, reads the service back and
// removes it. Without IPVS, the messages of the library reach no handler in the kernel, and the library takes
// the kernel's empty acknowledgement for success. Only reading a single service back reveals that
// IPVS is missing.
func (k *Kernel) probe() error {
	err := k.tryScheduler(model.Scheduler{Name: model.Maglev.Name})
	if errors.Is(err, unix.ENOENT) {
		return nil // only IPVS can say that it lacks a scheduler
	}
	return err
}

// FallbackSchedulers are the schedulers that suit most Services, best first.
var FallbackSchedulers = []string{"wrr", "rr", "wlc", "lc", "sh"}

// MissingModule reports whether the kernel lacks the default scheduler, and which scheduler it has instead.
func (k *Kernel) MissingModule() model.MissingModule {
	if !errors.Is(k.tryScheduler(model.Scheduler{Name: model.Maglev.Name}), unix.ENOENT) { // Apply reports other errors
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

// HasScheduler asks for a scheduler without adding a service. The kernel looks for the scheduler, loads
// its module if necessary, and only then refuses the prefix length 0 (ip_vs_add_service in
// net/netfilter/ipvs/ip_vs_ctl.c).
func (k *Kernel) HasScheduler(name string) (bool, error) {
	invalid := &ipvs.Service{AddressFamily: unix.AF_INET6, Netmask: 0, FWMark: probeMark, SchedName: name}
	err := k.call(func(h handle) error { return h.NewService(invalid) })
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
	err := k.call(func(h handle) error {
		// EEXIST: an equivalent service of an earlier process still exists.
		if err := h.NewService(service); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("add a service: %w", err)
		}
		_, readErr := h.GetService(service)
		if err := ignoreMissing(h.DelService(service)); err != nil {
			return fmt.Errorf("remove a service: %w", err)
		}
		if errno := unix.Errno(0); readErr != nil && !errors.As(readErr, &errno) {
			return ErrNoIPVS // no answer, so the message reached no handler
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
