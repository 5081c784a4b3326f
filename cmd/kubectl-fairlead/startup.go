package main

import (
	"fmt"
	"os"
	"time"
)

// maxStartup is the most that is subtracted from the connectivity test's timeout to make up for a slow start of this
// program. The limit leaves the test enough time for its probes.
const maxStartup = 3 * time.Second

// startupTime returns how long this process has run or waited for a CPU. On a loaded machine, kubectl and the plugin
// take seconds to reach main. The age of the process cannot be used instead, because it includes the lifetime of a
// shell that has called exec to run kubectl. Without Linux's /proc the result is 0.
func startupTime() time.Duration {
	text, _ := os.ReadFile("/proc/self/schedstat") // on an error the text is empty, which yields 0
	return parseSchedstat(string(text))
}

// parseSchedstat returns the sum of the first two fields of /proc/self/schedstat, at most maxStartup. They are the
// nanoseconds spent running and waiting for a CPU (Documentation/scheduler/sched-stats.rst).
func parseSchedstat(text string) time.Duration {
	var running, waiting int64
	if _, err := fmt.Sscan(text, &running, &waiting); err != nil {
		return 0
	}
	return min(time.Duration(running+waiting), maxStartup)
}
