package ipvs

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// DeadlockingSchedulers are the schedulers whose modules the kernel cannot safely load on demand. It holds the IPVS
// lock while loading, and these modules wait for the lock of the network namespaces. A namespace that is being deleted
// holds that lock, and waits for the IPVS lock. In this deadlock no pod can start, until the process that requested the
// scheduler exits.
var DeadlockingSchedulers = []string{"lblc", "lblcr"}

// loadWithin is how long LoadScheduler waits before it assumes a deadlock. If it is too short, a slow load counts as a
// failure. If it is too long, a deadlock keeps pods from starting for that time.
const loadWithin = time.Second

// preloadScheduler lets Config.Load load a scheduler that the kernel must not load on demand.
func (k *Kernel) preloadScheduler(scheduler string) error {
	if k.loadScheduler == nil || !slices.Contains(DeadlockingSchedulers, scheduler) {
		return nil
	}
	if err := k.loadScheduler(scheduler); err != nil {
		return fmt.Errorf("cannot load the IPVS scheduler %q: %w. Run modprobe ip_vs_%s on the node", scheduler, err, scheduler)
	}
	return nil
}

// LoadScheduler makes the kernel load a scheduler's module, and does not need CAP_SYS_MODULE. A missing scheduler is
// not an error. After ErrDeadline the process must exit immediately. That breaks the deadlock described at
// DeadlockingSchedulers, and the kernel then finishes loading.
func LoadScheduler(name string) error {
	k, err := New(Config{})
	if err != nil {
		return err
	}

	done := make(chan error, 1)
	go func() {
		defer k.Close()
		done <- k.tryScheduler(model.Scheduler{Name: name})
	}()

	select {
	case err = <-done:
	case <-time.After(loadWithin):
		err = ErrDeadline
	}
	if errors.Is(err, unix.ENOENT) {
		return nil
	}
	return err
}
