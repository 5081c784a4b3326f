//go:build !linux

package election

import "time"

// BootTime exists here for the kubectl plugin, which imports this package but takes part in no election. Speakers run
// only on Linux.
func BootTime() Instant { return Instant(time.Since(processStart) + bootClockOffset) }
