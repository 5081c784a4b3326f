package bench

import (
	"slices"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// deaths are the ways in which a holder dies, by the number of API servers. The only server's etcd always leads.
var deaths = []struct {
	name    string
	servers int
	scenario.NodeFailure
}{
	{"watched-api-server", 3, scenario.NodeFailure{Pinned: true}},
	{"etcd-leader", 3, scenario.NodeFailure{IsEtcdLeader: true}},
	{"only-api-server", 1, scenario.NodeFailure{Pinned: true, IsEtcdLeader: true}},
	{"slow-etcd", 1, scenario.NodeFailure{SlowEtcd: true}},
}

// restBeforeDeath lets speakers forget the arrangements for a death. Pinning resets all API connections, so peer keepalives are
// slow for a moment, and standbys then wait longer for the holder. This is three half-lives of their memory of a slow reply.
const restBeforeDeath = 10 * time.Second

// BenchmarkRealNode switches a holder off that has one of three pods, and a part of the control plane. Each fault gives
// two figures: the longest time without a holder's answer, and the time from the first to the last failed request to
// the pods. It needs a lab with --control-planes.
func BenchmarkRealNode(b *testing.B) {
	s, _ := connectForFailover(b)
	members, err := s.ControlPlaneMembers(b.Context())
	must(b, err)
	if len(members) == 0 {
		b.Skip("needs a lab with --control-planes: run make bench-failover")
	}
	site := s.NewSite(b, "site")
	for _, death := range deaths {
		if death.servers != len(members) {
			continue
		}
		death.IdleBefore = restBeforeDeath
		b.Run("fault="+death.name, func(b *testing.B) {
			var gaps, failing []time.Duration
			for run := range failoverRuns(b) {
				began := time.Now()
				seen := site.KillHolder(b, death.NodeFailure)
				site.PowerOnAndWait(b, seen.DeadNode)
				progress("%s %d, %s: %v, played in %.0f s", death.name, run+1, seen.DeadNode, seen, time.Since(began).Seconds())
				gaps = append(gaps, time.Duration(seen.Outside.LongestGapMS*float64(time.Millisecond)))
				failing = append(failing, time.Duration(seen.Pods.FailedForMS*float64(time.Millisecond)))
			}
			reportRow(b, "no-holder", gaps)
			reportRow(b, "requests-to-pods-fail", failing)
		})
	}
}

// reportRow reports the median and the worst of the faults' figures.
func reportRow(b *testing.B, name string, all []time.Duration) {
	b.Helper()
	slices.Sort(all)
	median := (all[(len(all)-1)/2] + all[len(all)/2]) / 2
	b.Run(name, func(b *testing.B) {
		for b.Loop() {
			b.ReportMetric(float64(median.Milliseconds()), "median-ms")
			b.ReportMetric(float64(slices.Max(all).Milliseconds()), "worst-ms")
			b.ReportMetric(float64(len(all)), "runs")
			b.ReportMetric(0, "ns/op")
		}
	})
}
