package ipvs

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// DeadlockingSchedulers are the schedulers that the kernel cannot safely load on demand. It holds the
// lock of IPVS meanwhile, and these modules wait for the lock of network namespaces. A namespace that
// ends holds that lock, and waits for IPVS. No pod starts then, until the process that asked for the
// scheduler ends.
var DeadlockingSchedulers = []string{"lblc", "lblcr"}

// loadWithin is the longest time for which LoadScheduler may hold the lock of IPVS.
const loadWithin = time.Second

// preloadScheduler lets Config.Load load a scheduler that the kernel must not load on demand.
func (k *Kernel) preloadScheduler(scheduler string) error {
	if k.load == nil || !slices.Contains(DeadlockingSchedulers, scheduler) {
		return nil
	}
	if err := k.load(scheduler); err != nil {
		return fmt.Errorf("cannot load the IPVS scheduler %q: %w. Run modprobe ip_vs_%s on the node", scheduler, err, scheduler)
	}
	return nil
}

// LoadScheduler makes the kernel load a scheduler, without the capability to load modules. A missing scheduler
// is no error. After ErrDeadline the process must end at once: that ends a deadlock, and the kernel then
// finishes loading.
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
