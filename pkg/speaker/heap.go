package speaker

import (
	"os"
	"runtime/debug"
)

// restingGCPercent is the garbage that a resting speaker tolerates, as a share of its live heap. It makes
// little garbage, so collecting early costs little. Go's default of 100 would double the heap on most nodes.
const restingGCPercent, defaultGCPercent = 15, 100

// FitHeap sets the garbage collector of the process for a speaker that begins or ends to rest, unless GOGC is set. It is
// the Config.RestChanged of a program with one speaker.
func FitHeap(resting bool) {
	switch {
	case os.Getenv("GOGC") != "":
	case resting:
		debug.SetGCPercent(restingGCPercent)
		debug.FreeOSMemory() // the garbage of the first lists from the API server, or of the election
	default:
		debug.SetGCPercent(defaultGCPercent)
	}
}
