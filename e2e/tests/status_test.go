package tests

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// threeSpeakersAnswer has the number of active speakers, and the UDP port of their keepalives.
var threeSpeakersAnswer = statusPart{name: "Signs of life", numbers: []int{3, 7475}}

// TestTrafficAndStatus counts 30 connections, measures more, and closes the port of the signs of life.
func TestTrafficAndStatus(t *testing.T) {
	s, _ := connect(t)
	tunnels := statusPart{name: "Tunnels", numbers: []int{}}
	if isIsolated(t, s) {
		s.TemporaryPool(t)
	} else {
		s.TemporaryPool(t, withTransparent)
		tunnels.numbers = []int{3}
	}
	var addr netip.Addr
	attempt := 0
	retryOnStall(t, func() error { // a repeated SYN or a move of the VIP spoils the counters for good
		attempt++
		name := fmt.Sprint("counted", attempt)
		addr = webService(t, s, name, "n1", "n2", "n3")[0]
		waitForStatus(t, passes, tunnels, statusPart{name: "Speakers", numbers: []int{3, 3}}, threeSpeakersAnswer)
		waitForWhy(t, "default/"+name, "three ready backends", func(a explain.Answer) bool { return a.Healthy && a.Backends == "3/3" })
		if err := checkConnections(t, s, addr, 0); err != nil {
			return err
		}
		_, _, err := sendRequests(t.Context(), s, "client", addr, 30)
		must(t, err)
		return checkConnections(t, s, addr, 30)
	})
	s.ProbeDuring(t, addr, func(ctx context.Context) error {
		return scenario.Until(ctx, func() error {
			var top explain.Top
			out, _, err := runPlugin(ctx, t, "top", addr.String(), "-o", "json")
			err = errors.Join(err, json.Unmarshal([]byte(out), &top))
			if err == nil &&
				(len(top.Ports) != 1 || top.Ports[0].Connections == 0 || top.Ports[0].BytesOut == 0) {
				err = errors.New("top shows no traffic")
			}
			return err
		})
	})

	const wall = "add table inet wall; add chain inet wall in { type filter hook input priority 0; }; " +
		"add rule inet wall in udp dport 7475 drop"
	open := changeHost(t, s, "n2", "nft '"+wall+"'", "nft delete table inet wall")
	waitForStatus(t, fails, statusPart{name: threeSpeakersAnswer.name, code: reason.Unheard.Code, values: []string{"[n2]", "7475"}})
	must(t, scenario.Until(t.Context(), func() error {
		if count := readMetric(t, s, "n2", "fairlead_speaker_unheard_peers"); count != 2 {
			return fmt.Errorf("the metric of n2 misses %d peers, want 2", count)
		}
		return nil
	}))
	open()
	waitForStatus(t, passes, threeSpeakersAnswer)
}

// checkConnections waits until the metrics of all nodes have counted a number of connections to a VIP. It returns an error
// if they count more, or if a standby has a series before the first connection.
func checkConnections(t *testing.T, s *scenario.Scenario, addr netip.Addr, want int) error {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	var sum, series int
	must(t, scenario.Until(ctx, func() error {
		sum, series = 0, 0
		for _, node := range []string{"n1", "n2", "n3"} {
			text, err := s.Output(ctx, node, "curl", "-s", "http://localhost:7473/metrics")
			if err != nil {
				return err
			}
			for line := range strings.Lines(text) {
				name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
				if strings.HasPrefix(name, "fairlead_service_connections_total") && strings.Contains(name, `"`+addr.String()+`"`) {
					count, err := strconv.Atoi(value)
					must(t, err)
					sum, series = sum+count, series+1
				}
			}
		}
		if sum < want || series == 0 {
			return fmt.Errorf("%d series count %d connections, want %d", series, sum, want)
		}
		return nil
	}))
	if sum > want || want == 0 && series > 1 {
		return fmt.Errorf("%d series count %d connections, want %d; standbys have no series", series, sum, want)
	}
	return nil
}
