package bench

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

const keepalivedOnHost, balancerOnHost = "10.87.243.1", "10.87.243.2"

// hostTimers are the settings of both programs.
type hostTimers struct{ name, advertInt, failoverTimeout string }

// hostProgram is keepalived or fairlead-lb with one VIP that prefers n1, and what was seen of it.
type hostProgram struct {
	name string
	addr netip.Addr
	// takeovers counts how often n2 has taken the VIP.
	takeovers func() int
	figures   map[string]float64 // by unit
	gaps      []time.Duration
}

// hostPair is n1 and n2, each with a web server and both programs. So both programs meet the very same faults.
type hostPair struct {
	*scenario.Scenario
	timers   hostTimers
	programs []*hostProgram
}

// BenchmarkHostTimers shows what shorter timers gain and cost, for fairlead-lb and keepalived (make bench-failover-hosts).
func BenchmarkHostTimers(b *testing.B) {
	s, _ := connectForFailover(b)
	for _, timers := range []hostTimers{{"default", "1", "500ms"}, {"short", "0.1", "150ms"}} {
		b.Run("timers="+timers.name, func(b *testing.B) {
			pair := newHostPair(b, s, timers)
			pair.measureRest(b)
			pair.countMoves(b, "moves/10-stalls", pair.stall)
			pair.countMoves(b, "moves/lossy-minute", pair.losePackets)
			for range failoverRuns(b) {
				pair.cutPower(b)
			}
			for _, program := range pair.programs {
				b.Run("of="+program.name, program.report)
			}
		})
	}
}

func (p *hostProgram) report(b *testing.B) {
	for b.Loop() {
		reportDurations(b, p.gaps)
		for unit, value := range p.figures {
			b.ReportMetric(value, unit)
		}
	}
}

func newHostPair(b *testing.B, s *scenario.Scenario, timers hostTimers) *hostPair {
	h := &hostPair{Scenario: s, timers: timers}
	file := fmt.Sprintf("{hosts: [10.87.0.1, 10.87.0.2], failoverTimeout: %s, vips: [{address: %s, preempt: true}]}",
		timers.failoverTimeout, balancerOnHost)
	h.boot(b, "n1", 101)
	s.StartBalancerForTest(b, "n1", "/run/lb.yaml", file)
	backup := h.boot(b, "n2", 100)
	standby := s.StartBalancerForTest(b, "n2", "/run/lb.yaml", file)
	h.programs = []*hostProgram{
		{
			name: "keepalived", addr: netip.MustParseAddr(keepalivedOnHost), figures: map[string]float64{},
			takeovers: func() int { return strings.Count(backup.log(), "Entering MASTER") },
		},
		{
			name: "fairlead-lb", addr: netip.MustParseAddr(balancerOnHost), figures: map[string]float64{},
			takeovers: func() int { return strings.Count(standby.Log(), "Taking VIP") },
		},
	}
	h.awaitReturn(b)
	return h
}

// boot starts the web server and keepalived of a host. fairlead-lb starts again by itself. Only version 3 of VRRP has
// intervals below a second.
func (h *hostPair) boot(b *testing.B, host string, priority int) *daemon {
	const conf = "global_defs {\n router_id lab\n}\nvrrp_instance timers {\n version 3\n interface eth0\n virtual_router_id 70\n" +
		" priority %d\n advert_int %s\n virtual_ipaddress {\n  %s\n }\n}\n"
	var server sync.WaitGroup
	server.Go(func() {
		_ = h.Exec(b.Context(), host, cluster.Stdio{}, "lab", "serve", "--name", host, "--listen", "http:80") // it dies with its host
	})
	b.Cleanup(server.Wait)
	return runKeepalived(b, h.Scenario, host, "", fmt.Sprintf(conf, priority, h.timers.advertInt, keepalivedOnHost))
}

// awaitReturn waits until only n1 has the VIPs, and the client knows that.
func (h *hostPair) awaitReturn(b *testing.B) {
	for _, program := range h.programs {
		await(b, func() error {
			bound, err := h.Output(b.Context(), "n2", "ip", "-o", "addr", "show", "to", program.addr.String())
			must(b, err)
			if answer := h.WaitForAnswer(b, "client", program.addr, 80); bound != "" || !strings.HasPrefix(answer, "n1 ") {
				return fmt.Errorf("the VIP of %s has not returned to n1", program.name)
			}
			return nil
		})
	}
}

// measureRest measures the idle holders.
func (h *hostPair) measureRest(b *testing.B) {
	time.Sleep(calmTime)
	read := func(program *hostProgram, script, files string) []float64 {
		return readProcesses(b, h.Scenario, program.name, []string{"n1"}, script, files)
	}
	nanoseconds := map[*hostProgram]func() float64{}
	for _, program := range h.programs {
		nanoseconds[program] = startRate(func() []float64 { return read(program, "{ print $1 }", "task/*/schedstat") })
	}
	time.Sleep(comparedRest)
	for _, program := range h.programs {
		program.figures["%CPU"] = nanoseconds[program]() / 1e7
		program.figures["MiB"] = read(program, "/^RssAnon/ { print $2 }", "status")[0] / 1024
	}
}

// countMoves counts the takeovers during a fault that should cause none.
func (h *hostPair) countMoves(b *testing.B, unit string, fault func(*testing.B)) {
	before := map[*hostProgram]int{}
	for _, program := range h.programs {
		before[program] = program.takeovers()
	}
	fault(b)
	h.awaitReturn(b)
	for _, program := range h.programs {
		program.figures[unit] = float64(program.takeovers() - before[program])
	}
}

// stall stops the programs of n1 for a second, ten times.
func (h *hostPair) stall(b *testing.B) {
	const script = `pids=$(pgrep --ns $$ --nslist net -x 'keepalived|fairlead-lb'); kill -STOP $pids; sleep 1; kill -CONT $pids`
	for range 10 {
		_, err := h.Output(b.Context(), "n1", "sh", "-ec", script)
		must(b, err)
		time.Sleep(time.Second)
		h.awaitReturn(b)
	}
}

func (h *hostPair) losePackets(b *testing.B) {
	_, err := h.Output(b.Context(), "n1", "nft", lossRules)
	must(b, err)
	time.Sleep(time.Minute)
	_, err = h.Output(b.Context(), "n1", "nft", "delete table netdev loss")
	must(b, err)
}

// cutPower switches n1 off and on.
func (h *hostPair) cutPower(b *testing.B) {
	ctx := withTimeout(b.Context(), b)
	probe, err := h.Probe(ctx, "client", cluster.ProbeOptions{}, scenario.URL(h.programs[0].addr, 80), scenario.URL(h.programs[1].addr, 80))
	must(b, err)
	await(b, probe.Up)
	time.Sleep(time.Second + rand.N(time.Second)) // the host dies anywhere between two messages
	must(b, h.Fault(ctx, cluster.PowerOff, "n1"))
	time.Sleep(time.Second) // long enough for a lost request to time out
	await(b, probe.Up)
	summaries, err := probe.Stop()
	must(b, err)
	for i, program := range h.programs {
		seen := summaries[i]
		progress("%s: no answer for %.0f ms (longest pause of the probe %.0f ms)", program.name, seen.LongestGapMS, seen.LongestPauseMS)
		program.gaps = append(program.gaps, time.Duration(seen.LongestGapMS*float64(time.Millisecond)))
	}
	must(b, h.Fault(ctx, cluster.PowerOn, "n1"))
	h.boot(b, "n1", 101)
	h.awaitReturn(b)
}
