package bench

import (
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/election/leaseless"
)

// restTime is how long a benchmark watches an idle fairlead-lb. Its slowest regular work comes
// every 45 s at least.
const restTime = 45 * time.Second

// BenchmarkHostsAtRest measures one of two idle hosts of fairlead-lb, with few VIPs and with the most.
func BenchmarkHostsAtRest(b *testing.B) {
	s, _ := connect(b)
	s.Serve(b, "n3", "http:80")
	server := s.HostAddress(b, "n3", true)
	for _, vips := range []int{2, leaseless.MostVIPs} {
		b.Run(fmt.Sprintf("vips=%d", vips), func(b *testing.B) {
			file := fmt.Appendf(nil, "hosts: [%s, %s]\nvips:\n", s.HostAddress(b, "n1", true),
				s.HostAddress(b, "n2", true))
			vip := netip.MustParseAddr("10.87.128.0")
			for range vips {
				vip = vip.Next()
				file = fmt.Appendf(file,
					"- {address: %s, frontends: [{port: 80, backends: {addresses: [%s]}}]}\n", vip, server)
			}
			for _, host := range []string{"n1", "n2"} {
				s.BalanceDuring(b, host, "/run/lb.yaml", string(file))
			}
			s.WaitForAnswer(b, "client", vip, 80)
			time.Sleep(restTime / 2) // new VIPs are announced more often
			for b.Loop() {
				measureRest(b, s, "n1")
			}
		})
	}
}

// measureRest reports the resident memory of fairlead-lb and the share of one processor.
func measureRest(b *testing.B, s *scenario.Scenario, node string) {
	b.Helper()
	read := func() (ticks, pages float64) {
		out, err := s.Output(b.Context(), node, "sh", "-ec",
			`cd /proc/$(pgrep --ns $$ --nslist net -x fairlead-lb); cat stat; cat statm`)
		must(b, err)
		// proc(5): the fields utime and stime of stat are the 14th and 15th, in hundredths of a second.
		// The second field of statm is resident memory.
		fields := strings.Fields(out)
		stat, statm := fields[:len(fields)-7], fields[len(fields)-7:]
		for _, field := range stat[13:15] {
			ticks += number(b, field)
		}
		return ticks, number(b, statm[1])
	}
	before, _ := read()
	time.Sleep(restTime)
	after, pages := read()
	b.ReportMetric(pages*float64(os.Getpagesize())/1e6, "MB")
	b.ReportMetric((after-before)/restTime.Seconds(), "%-of-a-processor")
	b.ReportMetric(0, "ns/op")
}

func number(b *testing.B, text string) float64 {
	b.Helper()
	value, err := strconv.ParseFloat(text, 64)
	must(b, err)
	return value
}
