package bench

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// comparedRest is how long the comparison watches idle programs. It spans one round of Fairlead's gratuitous ARP.
const comparedRest = 30 * time.Second

// startRate reads some counters. The result reads them again, and returns the highest increase per second.
func startRate(read func() []float64) func() float64 {
	before := read()
	began := time.Now()
	return func() float64 {
		increases := read()
		for i := range increases {
			increases[i] -= before[i]
		}
		return slices.Max(increases) / time.Since(began).Seconds()
	}
}

// playRest measures the busiest node's agent, the busiest controller and the requests of all.
func (c *comparison) playRest(b *testing.B) {
	if kernelKind() != hostKernel {
		progress("  no figures at rest, because a guest cannot count the CPU time of a process")
		return
	}
	c.holders.awaitCalm(b, calmTime)
	requests := startRate(func() []float64 { return []float64{c.countOwnRequests(b)} })
	recordHolder := c.watchProgram(b, "holder", c.agent, c.holders.busiest())
	recordController := c.watchProgram(b, "controller", c.controller, c.controllerHosts...)
	busy := startRate(func() []float64 { return []float64{busyTicks(b)} })
	time.Sleep(comparedRest)
	progress("  the whole machine takes %.0f %% of a CPU", busy())
	recordHolder()
	recordController()
	recordCell(b, c.sized("API requests a second at rest"), "%.1f", requests())
}

// busyTicks returns the machine's CPU time in hundredths of a second, which shows whether it was quiet.
func busyTicks(b *testing.B) float64 {
	text, err := os.ReadFile("/proc/stat")
	must(b, err)
	userNiceSystem := strings.Fields(string(text))[1:4]
	return sum(b, strings.Join(userNiceSystem, " "))
}

// watchProgram begins to measure a program, unless no host runs it. Memory leaves out the pages of the program's file,
// whose number varies from run to run.
func (c *comparison) watchProgram(b *testing.B, role, program string, hosts ...string) (record func()) {
	if len(hosts) == 0 {
		return func() {}
	}
	read := func(script, files string) []float64 {
		return readProcesses(b, c.Scenario, program, hosts, script, files)
	}
	nanoseconds := startRate(func() []float64 { return read("{ print $1 }", "task/*/schedstat") })
	wakeUps := startRate(func() []float64 { return read("/^voluntary_ctxt_switches/ { print $2 }", "task/*/status") })
	return func() {
		progress("  the %s wakes %.0f times a second", role, wakeUps())
		mebibytes := slices.Max(read("/^RssAnon/ { print $2 }", "status")) / 1024
		recordCell(b, c.sized("an idle "+role+"'s CPU and memory"), "%.2f %%, %.0f MiB", nanoseconds()/1e7, mebibytes)
	}
}

var flowCount = regexp.MustCompile(`(?m)^apiserver_flowcontrol_dispatched_requests_total\{flow_schema="([^"]*)".*\} (\S+)$`)

// countOwnRequests returns the requests of service accounts so far. In the lab only the product has such accounts.
func (c *comparison) countOwnRequests(b *testing.B) (requests float64) {
	for _, match := range flowCount.FindAllStringSubmatch(apiMetrics(b, c.Scenario), -1) {
		if !slices.Contains([]string{"exempt", "probes", "global-default", "catch-all"}, match[1]) {
			requests += number(b, match[2])
		}
	}
	return requests
}

// countWrites returns the writes of all clients so far, with those that failed.
func (c *comparison) countWrites(b *testing.B) (writes float64) {
	for kind, count := range countRequests(b, c.Scenario) {
		if verb, _, _ := strings.Cut(kind, " "); !slices.Contains([]string{"GET", "LIST", "WATCH"}, verb) {
			writes += count
		}
	}
	return writes
}

// playBurst counts the writes for new Services, without those that come at rest, too.
func (c *comparison) playBurst(b *testing.B, size int) {
	const byKubernetes = 3 // the Service, its cluster IP and its EndpointSlice
	added := float64(size - c.services)
	if added <= 0 {
		b.Fatalf("SERVICES is %d: choose more than %d", size, c.services)
	}
	c.holders.awaitCalm(b, reactionTime)
	writeRate := startRate(func() []float64 { return []float64{c.countWrites(b)} })
	time.Sleep(10 * time.Second)
	atRest := writeRate()
	before, began := c.countWrites(b), time.Now()
	c.grow(b, size)
	awaitQuiet(b, c.Scenario)
	writes := c.countWrites(b) - before
	writes -= atRest * time.Since(began).Seconds()
	recordCell(b, "writes for a new Service", "%.1f", writes/added-byKubernetes)
}
