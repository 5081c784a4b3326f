//go:build !linux

package election

import "time"

// BootTime approximates the time since boot on systems other than Linux. It exists only so that the kubectl plugin,
// which imports this package, compiles there. Speakers run only on Linux.
func BootTime() Instant { return Instant(time.Since(processStart) + bootClockOffset) }
