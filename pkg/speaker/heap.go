package speaker

import (
	"os"
	"runtime/debug"
)

// These are the values of GOGC for an inactive speaker (one that stays out of the election in a large cluster) and for
// an active one. With Go's default of 100, the heap on every node would grow to twice the live data. A speaker
// allocates little while nothing changes, so collecting earlier costs little CPU.
const inactiveGCPercent, activeGCPercent = 15, 50

// TuneGC configures the garbage collector of the process, unless GOGC is set. `inactive` is true while the speaker
// stays out of the election, as most speakers of a large cluster do. A program that runs a single speaker calls TuneGC
// at startup, and also passes it as Config.OnInactiveChanged.
func TuneGC(inactive bool) {
	switch {
	case os.Getenv("GOGC") != "":
	case inactive:
		debug.SetGCPercent(inactiveGCPercent)
		// Give unused memory back to the operating system. The speaker needed that memory for its initial lists from
		// the API server, or while it took part in the election.
		debug.FreeOSMemory()
	default:
		debug.SetGCPercent(activeGCPercent)
	}
}
