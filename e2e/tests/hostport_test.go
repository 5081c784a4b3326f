package tests

import (
	"fmt"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/scenario"
)

// TestServiceProxyBesideAHostPort gives port 80 of all addresses of the holder to another server, by rules that come
// before those of kube-proxy.
func TestServiceProxyBesideAHostPort(t *testing.T) {
	s, ctx := connect(t)
	skipIfIsolated(t, s)
	s.TemporaryPool(t, byServiceProxy, scenario.OnNodes("n1"))
	addresses := delegatedService(t, s, "beside")
	addHostPort(t, s, "n1")
	for _, addr := range addresses {
		waitUntilHeldBy(t, s, addr, "n1")
		if answer := s.WaitForAnswer(t, "client", s.HostAddress(t, "n1", addr.Is4()), 80); !strings.HasPrefix(answer, "n1") {
			t.Fatalf("the host port answers %q", answer)
		}
		for _, client := range []string{"client", "n1", "beside-n1"} {
			must(t, scenario.Until(withTimeout(ctx, t), func() error {
				if answer := s.WaitForAnswer(t, client, addr, 80); !strings.HasPrefix(answer, "beside-") {
					return fmt.Errorf("VIP %s answers %s: %q, want a pod", addr, client, answer)
				}
				return nil
			}))
		}
	}
	patchService(t, s, "beside", `{"spec": {"externalTrafficPolicy": "Local"}}`)
	for _, addr := range addresses {
		waitForOwnAddress(t, s, "client", addr)
	}
}
