package main

import (
	"fmt"
	"os"
	"time"
)

// maxStartup limits what the start of the program takes from a test, which needs the rest for its probes.
const maxStartup = 3 * time.Second

// startupTime returns how long this process has run or waited for a processor. On a loaded machine, kubectl and the
// plugin take seconds to reach main. The age of the process would not do, because it includes the life of a shell
// that has replaced itself by kubectl. Without Linux's /proc the result is 0.
func startupTime() time.Duration {
	text, _ := os.ReadFile("/proc/self/schedstat") // then the text is empty
	return parseSchedstat(string(text))
}

// parseSchedstat adds the first two fields, which are nanoseconds: see Documentation/scheduler/sched-stats.rst.
func parseSchedstat(text string) time.Duration {
	var running, waiting int64
	if _, err := fmt.Sscan(text, &running, &waiting); err != nil {
		return 0
	}
	return min(time.Duration(running+waiting), maxStartup)
}
