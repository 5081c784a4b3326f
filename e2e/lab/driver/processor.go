package driver

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"
)

// takeProcessor reserves a processor for a guest: the last one that no other run uses. The
// reservation lasts while the lock file is open. Without a free processor, or with only one on the
// machine, it returns nil, and the guest may use all processors.
func takeProcessor(registry string) (processors []int, lock *os.File, err error) {
	var usable unix.CPUSet
	if err := unix.SchedGetaffinity(0, &usable); err != nil {
		return nil, nil, fmt.Errorf("list processors: %w", err)
	}
	left := usable.Count()
	if left < 2 {
		return nil, nil, nil
	}
	var all []int
	for processor := 0; left > 0; processor++ {
		if usable.IsSet(processor) {
			all = append(all, processor)
			left--
		}
	}
	for i, processor := range slices.Backward(all) {
		path := filepath.Join(registry, ".processor-"+strconv.Itoa(processor))
		lock, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o644)
		if err != nil {
			return nil, nil, fmt.Errorf("take processor %d: %w", processor, err)
		}
		if unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
			return all[i : i+1], lock, nil
		}
		_ = lock.Close()
	}
	return nil, nil, nil
}
