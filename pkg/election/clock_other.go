//go:build !linux

package election

import "time"

// BootTime serves the plugin of kubectl, which computes with elections but takes part in none.
// Speakers run only on Linux.
func BootTime() Instant { return Instant(time.Since(processStart) + beforeBoot) }
