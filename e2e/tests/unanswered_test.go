package tests

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

// TestUnansweredConnectionsReachTheCondition needs a real kernel, because IPVS counts ICMP errors as answers.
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
			if strings.Count(condition.String(), "none is answered") != want {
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
