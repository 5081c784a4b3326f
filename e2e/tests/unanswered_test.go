package tests

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// TestUnansweredConnectionsReachTheCondition needs a real kernel, because it compares the counters of IPVS with conntrack.
func TestUnansweredConnectionsReachTheCondition(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webService(t, s, "mute", "n2")
	askUntilReported := func(want int) {
		t.Helper()
		must(t, scenario.Until(ctx, func() error {
			for _, addr := range addresses {
				_, _ = s.Output(ctx, "client", "curl", "-gsm", "1", "http://"+netip.AddrPortFrom(addr, 80).String()) // the speaker judges
			}
			service, err := s.Core.CoreV1().Services(scenario.Namespace).Get(ctx, "mute", metav1.GetOptions{})
			if err != nil {
				return err
			}
			condition := meta.FindStatusCondition(service.Status.Conditions, viprequest.ConditionReachable)
			reported := 0
			for _, addr := range addresses {
				if condition != nil && condition.Reason == reason.ClientsUnanswered.Code && scenario.ContainsAddress(condition.Message, addr) {
					reported++
				}
			}
			if reported != want {
				return fmt.Errorf("want %d unanswered addresses in the condition %v", want, condition)
			}
			return nil
		}))
	}
	_, err := s.Output(ctx, "mute-1", "nft", "table inet mute { chain in { type filter hook input priority 0; tcp flags syn reject; }; }")
	must(t, err)
	askUntilReported(len(addresses))
	_, err = s.Output(ctx, "mute-1", "nft", "delete table inet mute")
	must(t, err)
	askUntilReported(0)
}

// TestABrokenPodLeavesAndReturns needs a real kernel, because conntrack forgets a refused connection at once.
func TestABrokenPodLeavesAndReturns(t *testing.T) {
	s, ctx := connect(t)
	s.TemporaryPool(t)
	addresses := webService(t, s, "outlier", "n1", "n2")
	askUntilAnsweredBy := func(pod string) {
		t.Helper()
		must(t, scenario.Until(ctx, func() error {
			var errs []error
			for _, addr := range addresses {
				requests := "http://" + netip.AddrPortFrom(addr, 80).String()
				command := append([]string{"curl", "-gsm", "3", "--fail-early", "--http1.0"}, slices.Repeat([]string{requests}, 30)...)
				answers, err := s.Output(ctx, "client", command...)
				if err == nil && !strings.Contains(answers, pod) {
					err = fmt.Errorf("%s gets no connection to %s", pod, addr)
				}
				errs = append(errs, err)
			}
			return errors.Join(errs...)
		}))
	}
	askUntilAnsweredBy("outlier-2")
	const refuse = "table inet mute { chain in { type filter hook input priority 0; tcp flags syn reject with tcp reset; }; }"
	_, err := s.Output(ctx, "outlier-2", "nft", refuse)
	must(t, err)
	askUntilAnsweredBy("outlier-1")
	_, err = s.Output(ctx, "outlier-2", "nft", "delete table inet mute")
	must(t, err)
	askUntilAnsweredBy("outlier-2")
}
