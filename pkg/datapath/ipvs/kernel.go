package ipvs

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/moby/ipvs"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// defaultDeadline limits the duration of one call to the kernel. The timeouts of the moby/ipvs library are not enough,
// because after each timeout the library waits again, even if the reply was lost. A call normally takes microseconds,
// and listing 10,000 services takes well under a second. A shorter deadline could fail on a busy node, and a longer one
// blocks all other IPVS calls for longer.
const defaultDeadline = 5 * time.Second

// Config configures a Kernel. The zero value is valid.
type Config struct {
	// Deadline limits the duration of one call to the kernel. 0 means 5 s.
	Deadline time.Duration
	// Namespace is the path of a network namespace. If empty, the namespace of the calling thread
	// is used.
	Namespace string
	// Load is called before each write of a service with one of the DeadlockingSchedulers, and must load the
	// scheduler's module. If Load is nil, the kernel loads the module on demand.
	Load func(scheduler string) error
}

// Kernel is the IPVS of a network namespace. Several goroutines may call the methods; the calls
// run in sequence.
type Kernel struct {
	callTimeout   time.Duration
	openHandle    func() (handle, error)
	loadScheduler func(scheduler string) error

	mu              sync.Mutex
	closed          bool
	worker          *handleWorker // if nil, the next call opens a session
	timedOutSession *handleWorker // the last session that missed a deadline
}

// New opens the IPVS of a network namespace and checks that IPVS works. The check is necessary because almost all calls
// of the moby/ipvs library report success if the kernel has no IPVS. The errors wrap ErrNoIPVS or ErrNotPermitted. The
// library looks for IPVS only once per process: after ErrNoIPVS, load the module and restart the process.
func New(cfg Config) (*Kernel, error) {
	k := Unchecked(cfg)
	if err := k.checkIPVSWorks(); err != nil {
		k.Close()
		return nil, err
	}
	return k, nil
}

// Unchecked is like New, but skips the check that IPVS works, which briefly adds a service and loads kernel modules.
// The caller must know that IPVS is loaded.
func Unchecked(cfg Config) *Kernel {
	return &Kernel{
		callTimeout: cmp.Or(cfg.Deadline, defaultDeadline), loadScheduler: cfg.Load,
		openHandle: func() (handle, error) { return openHandle(cfg.Namespace) },
	}
}

// Loaded reports whether IPVS is built in or loaded.
func Loaded() bool { return unix.Access("/proc/net/ip_vs", unix.F_OK) == nil }

// Request looks up IPVS in generic netlink, and reports whether New would find it. Unlike New, it does not cache a
// failure, so it can succeed once the module has been loaded.
func Request() bool {
	_, err := netlink.GenlFamilyGet("IPVS")
	return err == nil
}

// WhenLoaded is like Unchecked, for a host on which IPVS may be loaded later. Until then the Kernel lists no services,
// changes fail with ErrNoIPVS, and no call causes the module to be loaded.
func WhenLoaded(cfg Config) *Kernel {
	k := Unchecked(cfg)
	k.openHandle = func() (handle, error) {
		if !Loaded() {
			return nil, ErrNoIPVS
		}
		return openHandle(cfg.Namespace)
	}
	return k
}

// Close closes the socket. Later calls return ErrClosed.
func (k *Kernel) Close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	if k.worker != nil {
		k.worker.close()
		k.worker = nil
	}
}

// withHandle runs f with exclusive use of a handle.
func (k *Kernel) withHandle(f func(handle) error) error {
	k.mu.Lock()
	defer k.mu.Unlock()

	if k.closed {
		return ErrClosed
	}
	if k.timedOutSession != nil && k.timedOutSession.isBlocked() {
		// Fail immediately. A new call would block on the same kernel lock, and tie up another OS thread.
		return fmt.Errorf("%w: an earlier call is still blocked in the kernel", ErrDeadline)
	}

	if k.worker == nil {
		h, err := k.openHandle()
		if err != nil {
			return fmt.Errorf("open a netlink socket for IPVS: %w", err)
		}
		k.worker = newHandleWorker(h)
	}

	err := k.worker.run(k.callTimeout, f)
	if errors.Is(err, ErrDeadline) {
		k.timedOutSession = k.worker
		k.worker = nil
	}
	if errors.Is(err, unix.EPERM) {
		return fmt.Errorf("%w: %w", ErrNotPermitted, err)
	}
	return err
}

// VirtualServices returns all TCP, UDP and SCTP virtual services of the namespace with their backends,
// sorted by frontend. The result includes virtual services of other programs.
func (k *Kernel) VirtualServices() ([]model.VirtualService, error) {
	services, err := k.listServices()
	if err != nil {
		return nil, err
	}

	virtualServices := make([]model.VirtualService, 0, len(services))
	for _, service := range services {
		vs, ok := fromService(service)
		if !ok {
			continue
		}
		vs.Backends, err = k.listBackends(service)
		if err != nil {
			return nil, fmt.Errorf("list the destinations of IPVS service %s: %w",
				describeFrontend(vs.Frontend), err)
		}
		virtualServices = append(virtualServices, vs)
	}

	slices.SortFunc(virtualServices, func(a, b model.VirtualService) int { return a.Compare(b.Frontend) })
	return virtualServices, nil
}

// Frontends returns the sorted frontends of all TCP, UDP and SCTP virtual services of the
// namespace, including virtual services of other programs. Frontends is much cheaper than VirtualServices, because
// it makes one request and reads no destinations.
func (k *Kernel) Frontends() ([]model.Frontend, error) {
	services, err := k.listServices()
	if err != nil {
		return nil, err
	}
	frontends := make([]model.Frontend, 0, len(services))
	for _, service := range services {
		if vs, ok := fromService(service); ok {
			frontends = append(frontends, vs.Frontend)
		}
	}
	slices.SortFunc(frontends, model.Frontend.Compare)
	return frontends, nil
}

func (k *Kernel) listServices() ([]*ipvs.Service, error) {
	var services []*ipvs.Service
	err := k.withHandle(func(h handle) (err error) {
		services, err = h.GetServices()
		return err
	})
	if err != nil && !errors.Is(err, ErrNoIPVS) {
		return nil, fmt.Errorf("list the IPVS services: %w", err)
	}
	return services, nil
}

// VirtualService returns one virtual service with its backends, or false if the virtual service does not exist. The
// kernel finds the virtual service in a hash table, so the cost does not depend on the number of virtual services.
func (k *Kernel) VirtualService(f model.Frontend) (model.VirtualService, bool, error) {
	service, err := k.getService(f)
	if service == nil {
		return model.VirtualService{}, false, err
	}
	vs, ok := fromService(service)
	if !ok {
		return model.VirtualService{}, false, fmt.Errorf("read IPVS service %s: the kernel answered "+
			"with %+v", describeFrontend(f), service)
	}
	vs.Frontend = f
	vs.Backends, err = k.listBackends(service)
	if err != nil {
		return model.VirtualService{}, false, fmt.Errorf("list the destinations of IPVS service %s: %w",
			describeFrontend(f), err)
	}
	return vs, true, nil
}

// Has reports whether a virtual service exists. It reads no backends.
func (k *Kernel) Has(f model.Frontend) (bool, error) {
	service, err := k.getService(f)
	return service != nil, err
}

// getService returns nil if the service does not exist.
func (k *Kernel) getService(f model.Frontend) (*ipvs.Service, error) {
	key, err := toService(model.VirtualService{Frontend: f})
	if err != nil {
		return nil, err
	}
	var service *ipvs.Service
	err = k.withHandle(func(h handle) (err error) {
		service, err = h.GetService(key)
		return err
	})
	if errors.Is(err, unix.ESRCH) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read IPVS service %s: %w", describeFrontend(f), err)
	}
	return service, nil
}

func (k *Kernel) listBackends(service *ipvs.Service) ([]model.Backend, error) {
	backends, err := k.listBackendsNewestFirst(service)
	slices.SortFunc(backends, model.Backend.Compare)
	return backends, err
}

func (k *Kernel) listBackendsNewestFirst(service *ipvs.Service) ([]model.Backend, error) {
	var destinations []*ipvs.Destination
	err := k.withHandle(func(h handle) (err error) {
		destinations, err = h.GetDestinations(service)
		return err
	})
	if err != nil {
		return nil, err
	}
	return fromDestinations(destinations), nil
}
