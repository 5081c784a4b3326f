package election

import "time"

// bootClockOffset is added to every reading of the clock, so that the zero Instant is always far in the past. The zero
// Instant means "has not happened". Without the offset, it would look like a recent event on a node that has just
// booted.
const bootClockOffset = 24 * time.Hour

// processStart is the zero point of BootTime on systems without a clock since boot.
var processStart = time.Now()
