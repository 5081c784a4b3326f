package election

import "time"

// bootClockOffset is added to the clock. The zero Instant stands for "never", and must be long ago even on a node that has
// just booted.
const bootClockOffset = 24 * time.Hour

// processStart is the zero point of BootTime on systems without a clock since boot.
var processStart = time.Now()
