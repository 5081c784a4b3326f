package speaker

import (
	"os"
	"runtime/debug"
)

// The garbage that a speaker tolerates, as a share of its live heap. Go's default of 100 would double the heap on each
// node. A speaker makes little garbage while nothing changes, so collecting early costs little.
const restingGCPercent, candidateGCPercent = 15, 50

// TuneGC sets the garbage collector of the process, unless GOGC is set. A program with one speaker calls it at its start,
// and passes it as Config.RestingChanged.
func TuneGC(resting bool) {
	switch {
	case os.Getenv("GOGC") != "":
	case resting:
		debug.SetGCPercent(restingGCPercent)
		debug.FreeOSMemory() // the garbage of the first lists from the API server, or of the election
	default:
		debug.SetGCPercent(candidateGCPercent)
	}
}
