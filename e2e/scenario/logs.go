package scenario

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// logLines is how many lines of each log a failed test prints. CI keeps the output of the tests,
// but not the logs of the lab.
const logLines = 60

// logOnFailure makes a failed test print what the processes of the product logged during the test,
// and how busy the machine was.
func logOnFailure(t testing.TB, s *Scenario) {
	t.Helper()
	before, sizes := readCPUTimes(), map[string]int64{}
	for name, path := range productLogPaths(t, s) {
		if info, err := os.Stat(path); err == nil {
			sizes[name] = info.Size()
		}
	}
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		t.Logf("processors during the test: %s", readCPUTimes().describeSince(before))
		for name, path := range productLogPaths(t, s) {
			lines, err := lastLines(path, sizes[name])
			if err != nil {
				t.Logf("read the log of %s: %v", name, err)
				continue
			}
			t.Logf("last lines of %s:\n%s", name, strings.Join(lines, ""))
		}
	})
}

// cpuTimes are hundredths of a second, as in the first line of /proc/stat (proc(5)): user,
// nice, system, idle, iowait, irq, softirq, steal.
type cpuTimes [8]float64

// readCPUTimes reads the times of this machine. The guest of the lab is one of its
// processes.
func readCPUTimes() (t cpuTimes) {
	text, _ := os.ReadFile("/proc/stat")
	for i, field := range strings.Fields(string(text)) {
		if 0 < i && i <= len(t) {
			t[i-1], _ = strconv.ParseFloat(field, 64)
		}
	}
	return t
}

func (t cpuTimes) describeSince(before cpuTimes) string {
	var all float64
	for i := range t {
		t[i] -= before[i]
		all += t[i]
	}
	return fmt.Sprintf("%.0f %% idle, %.0f %% taken by the hypervisor", 100*t[3]/all, 100*t[7]/all)
}

// productLogPaths returns the paths of the product's logs by process.
func productLogPaths(t testing.TB, s *Scenario) map[string]string {
	t.Helper()
	processes, err := s.Processes(context.Background())
	Must(t, err)
	paths := map[string]string{}
	for _, process := range processes {
		if strings.HasPrefix(process.Name, "fairlead-") {
			paths[process.Name] = process.Log
		}
	}
	return paths
}

// lastLines returns the last lines of a file after an offset.
func lastLines(path string, offset int64) ([]string, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }()
	if _, err := file.Seek(offset, io.SeekStart); err != nil {
		return nil, err
	}
	text, err := io.ReadAll(file)
	lines := slices.Collect(strings.Lines(string(text)))
	return lines[max(0, len(lines)-logLines):], err
}
