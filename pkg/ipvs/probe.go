package ipvs

import (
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
// removes it. Without IPVS, the messages of the library reach no receiver, and the library takes
// the kernel's empty acknowledgement for success. Only reading a single service back reveals that
// IPVS is missing.
func (k *Kernel) probe() error {
	_, err := k.Lacking([]string{model.Maglev.Name}) // only IPVS can say that it lacks a scheduler
	return err
}

// substitutes are the schedulers that suit most Services, best first.
var substitutes = []string{"wrr", "rr", "wlc", "lc", "sh"}

// Lack tells whether the kernel lacks the default scheduler, and which scheduler it has instead.
func (k *Kernel) Lack() model.Lack {
	if lacking, _ := k.Lacking([]string{model.Maglev.Name}); len(lacking) == 0 { // Apply reports other errors
		return model.Lack{}
	}
	return model.Lack{Module: model.ModuleMaglev, Instead: k.substitute()}
}

// substitute returns a scheduler that the kernel has, or "".
func (k *Kernel) substitute() string {
	for _, name := range substitutes {
		if k.tryScheduler(model.Scheduler{Name: name}) == nil {
			return name
		}
	}
	return ""
}

// Lacking returns the schedulers that the kernel does not have and cannot load.
func (k *Kernel) Lacking(names []string) (lacking []string, err error) {
	for _, name := range names {
		err := k.tryScheduler(model.Scheduler{Name: name})
		if errors.Is(err, unix.ENOENT) {
			lacking = append(lacking, name)
		} else if err != nil {
			return nil, err
		}
	}
	return lacking, nil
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
			return ErrNoIPVS // no answer, so the message reached no receiver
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
