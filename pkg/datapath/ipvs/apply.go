package ipvs

import (
	"errors"
	"fmt"

	"github.com/moby/ipvs"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// Apply makes the changes in order and returns the number of successful changes. After a failed
// change Apply continues, but skips the backends of a virtual service that could not be added. Adding an
// existing virtual service or backend updates the settings. Deleting a missing virtual service or backend succeeds.
// The returned error joins all failures.
func (k *Kernel) Apply(changes []Change) (applied int, err error) {
	if AddsHashedService(changes) && k.addWithoutScheduler(changes[0]) == nil {
		return k.addBackendsAndScheduler(changes[0], changes[1:])
	}
	return applyAll(changes, k.apply)
}

// applyAll implements Apply with the given write function.
func applyAll(changes []Change, apply func(Change) error) (applied int, err error) {
	var failures []error
	var missing model.Frontend // the last virtual service that could not be added
	for _, c := range changes {
		if c.Frontend == missing && missing.Addr.IsValid() {
			continue
		}

		if err := apply(c); err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", c, err))
			if c.Op == AddService {
				missing = c.Frontend
			}
			if errors.Is(err, ErrNotPermitted) || errors.Is(err, ErrClosed) {
				break // the remaining changes would fail too
			}
			continue
		}
		applied++
	}
	return applied, errors.Join(failures...)
}

func (k *Kernel) apply(c Change) error {
	service, err := toService(c.virtualService())
	if err != nil {
		return err
	}

	switch c.Op {
	case AddService, EditService, DeleteService:
		if err := k.preloadScheduler(c.Scheduler.Name); err != nil {
			return err
		}
		err := explainError(c, k.withHandle(func(h handle) error { return writeService(h, c.Op, service) }))
		if errors.Is(err, unix.ENOENT) {
			if name := k.fallbackScheduler(); name != "" {
				return fmt.Errorf("%w (the kernel has scheduler %s)", err, name)
			}
		}
		return err
	case AddBackend, EditBackend, DeleteBackend:
		if err := checkFamily(c.Frontend, c.Backend); err != nil {
			return err
		}
		destination := toDestination(c.Backend)
		return explainError(c, k.withHandle(func(h handle) error {
			return writeDestination(h, c.Op, service, destination)
		}))
	default:
		return fmt.Errorf("%s is not a change", c.Op)
	}
}

func writeService(h handle, op Op, s *ipvs.Service) error {
	switch op {
	case AddService:
		err := h.NewService(s)
		if errors.Is(err, unix.EEXIST) {
			return h.UpdateService(s)
		}
		return err
	case EditService:
		return h.UpdateService(s)
	default:
		return ignoreMissing(h.DelService(s))
	}
}

func writeDestination(h handle, op Op, s *ipvs.Service, d *ipvs.Destination) error {
	switch op {
	case AddBackend:
		err := h.NewDestination(s, d)
		if errors.Is(err, unix.EEXIST) {
			return h.UpdateDestination(s, d)
		}
		return err
	case EditBackend:
		return h.UpdateDestination(s, d)
	default:
		return ignoreMissing(h.DelDestination(s, d))
	}
}

// ignoreMissing returns nil if the deleted object did not exist. The kernel returns ESRCH for a
// service and ENOENT for a destination.
func ignoreMissing(err error) error {
	if errors.Is(err, unix.ESRCH) || errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}

// explainError adds the meaning and the remedy to the kernel's error number.
func explainError(c Change, err error) error {
	var errno unix.Errno
	if !errors.As(err, &errno) {
		return err
	}

	onService := c.Op == AddService || c.Op == EditService
	switch {
	case errno == unix.ENOENT && onService:
		return fmt.Errorf("the kernel does not have the IPVS scheduler %q. Run modprobe ip_vs_%s on the node, or use a different "+
			"scheduler (%w)",
			c.Scheduler.Name, c.Scheduler.Name, err)
	case errno == unix.ENOENT:
		return fmt.Errorf("the server has no such backend: %w", err)
	case errno == unix.ESRCH:
		return fmt.Errorf("there is no such virtual service: %w", err)
	case errno == unix.EAFNOSUPPORT:
		return fmt.Errorf("the kernel's IPVS does not support %s (CONFIG_IP_VS_IPV6): %w",
			familyName(c.Frontend.Addr), err)
	case errno == unix.EPROTONOSUPPORT, errno == unix.EFAULT && onService:
		return fmt.Errorf("the kernel's IPVS does not support %s (CONFIG_IP_VS_PROTO_%s): %w",
			c.Frontend.Proto, c.Frontend.Proto, err)
	default:
		return err
	}
}
