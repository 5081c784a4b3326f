package bench

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/election"
)

// firstAnswers creates Services, and returns the times until they answer.
func (c *largeCluster) firstAnswers(b *testing.B) (took []time.Duration) {
	for range 4*failoverRuns(b) + 1 {
		c.lastVIP = c.lastVIP.Next()
		name := "first-" + strings.ReplaceAll(c.lastVIP.String(), ".", "-")
		took = append(took, timeFirstAnswer(b, c.Scenario, name, c.lastVIP))
		time.Sleep(time.Second / 2) // for the statuses
	}
	return took
}

// silentNode is a loss of power as the other nodes see it. The lab's own power-off also deletes the node's IPVS table, in the
// kernel that all real nodes share. With a thousand Services that stops the surviving nodes for seconds.
var silentNode = failure{
	name: "silent-node",
	inject: func(ctx context.Context, s *scenario.Scenario, node string) error {
		return errors.Join(s.Fault(ctx, cluster.CutLAN, node), s.Fault(ctx, cluster.KillSpeaker, node))
	},
	repair: func(ctx context.Context, s *scenario.Scenario, node string) error {
		time.Sleep(election.DefaultTiming().LeaseDuration) // until its VIPs have expired
		return errors.Join(s.Fault(ctx, cluster.Heal, node), s.Fault(ctx, cluster.StartSpeaker, node))
	},
}

// failovers lets the holder of a VIP die, and returns the times without an answer.
func (c *largeCluster) failovers(b *testing.B) []time.Duration {
	var seen tally
	for run := range failoverRuns(b) {
		seen.add(b, c.Scenario, vipContender{c.Scenario, c.lastVIP}, silentNode, run)
		if c.grown {
			c.awaitCalm(b)
		} else {
			time.Sleep(2 * time.Second) // the new speaker hears its peers
		}
	}
	return seen.gaps
}

// reportRatio reports the median of a measurement, and its ratio to the median with three nodes.
func reportRatio(b *testing.B, few []time.Duration, measure func(*testing.B) []time.Duration) {
	for b.Loop() {
		many := measure(b)
		reportDurations(b, many)
		slices.Sort(few)
		b.ReportMetric(float64(few[len(few)/2].Milliseconds()), "three-nodes-p50-ms")
		b.ReportMetric(float64(many[len(many)/2])/float64(few[len(few)/2]), "ratio")
	}
}
