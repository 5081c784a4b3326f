package speaker

import (
	"os"
	"runtime/debug"
)

// These are the values of GOGC for a resting and for an active speaker. With Go's default of 100, the heap on every node would
// grow to twice the live data. A speaker allocates little while nothing changes, so collecting earlier costs little CPU.
const inactiveGCPercent, activeGCPercent = 15, 50

// TuneGC configures the garbage collector of the process, unless GOGC is set. A program that runs a single speaker calls it at
// startup, and also passes it as Config.OnInactiveChanged.
func TuneGC(inactive bool) {
	switch {
	case os.Getenv("GOGC") != "":
	case inactive:
		debug.SetGCPercent(inactiveGCPercent)
		debug.FreeOSMemory() // releases the garbage of the initial lists from the API server, or of the election
	default:
		debug.SetGCPercent(activeGCPercent)
	}
}
