package election

import "time"

// bootClockOffset is added to every reading of the clock. The zero Instant means "has not happened", so it must be far
// in the past even on a node that has just booted.
const bootClockOffset = 24 * time.Hour

// processStart is the zero point of BootTime on systems without a clock since boot.
var processStart = time.Now()
