package tests

import (
	"context"
	"fmt"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
)

func TestAPoolWithAMalformedAddressIsRefused(t *testing.T) {
	s, ctx := connect(t)
	for _, text := range []string{
		"10.87.300.1", "10.87.2.10-", "10.87.2.10-fd87::1", "10.87.2.0/33", "everything",
	} {
		_, err := s.CreatePool(ctx, "malformed", text)
		if err == nil {
			t.Errorf("a pool of %q was accepted", text)
			must(t, s.Fairlead.FairleadV1alpha1().VIPPools().Delete(ctx, "malformed",
				metav1.DeleteOptions{}))
			continue
		}
		for _, part := range []string{
			"spec.addresses[0]", text, "must be a CIDR (192.0.2.0/28), a range",
		} {
			if !strings.Contains(err.Error(), part) {
				t.Errorf("the refusal of %q does not contain %q: %v", text, part, err)
			}
		}
	}
}

// waitForPool waits until the condition Ready of a VIPPool has a reason. It returns the message.
func waitForPool(t *testing.T, s *scenario.Scenario, name, reason string) (message string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		pool, err := s.Fairlead.FairleadV1alpha1().VIPPools().Get(ctx, name, metav1.GetOptions{})
		if err != nil {
			return err
		}
		for _, condition := range pool.Status.Conditions {
			if condition.Type == v1alpha1.PoolReady && condition.Reason == reason {
				message = condition.Message
				return nil
			}
		}
		return fmt.Errorf("VIPPool %s has conditions %v, want reason %s", name,
			pool.Status.Conditions, reason)
	}))
	return message
}

// waitForEvent waits for an event with a reason code about an object. Its message must contain all values.
func waitForEvent(t *testing.T, s *scenario.Scenario, kind, name, code string, values ...string) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	must(t, scenario.Until(ctx, func() error {
		events, err := s.Core.CoreV1().Events(metav1.NamespaceAll).List(ctx, metav1.ListOptions{
			FieldSelector: "involvedObject.kind=" + kind + ",involvedObject.name=" + name,
		})
		if err != nil {
			return err
		}
		var seen []string
		for _, event := range events.Items {
			if event.Reason == code && containsAll(event.Message, values...) {
				return nil
			}
			seen = append(seen, event.Reason+": "+event.Message)
		}
		return fmt.Errorf("%s %s has no event %s with %q; there are %q", kind, name, code, values, seen)
	}))
}

func temporaryService(
	t *testing.T, s *scenario.Scenario, name string, change func(*corev1.Service),
) {
	t.Helper()
	_, err := s.CreateService(t.Context(), scenario.Service(name, change))
	must(t, err)
	t.Cleanup(func() {
		must(t, s.Core.CoreV1().Services(scenario.Namespace).Delete(context.Background(), name,
			metav1.DeleteOptions{}))
	})
}

func noAutoAssign(pool *v1alpha1.VIPPool) { no := false; pool.Spec.AutoAssign = &no }

func TestAVIPWithoutACandidateSaysWhy(t *testing.T) {
	s, ctx := connect(t)
	s.NamedPool(t, "remote", noAutoAssign, "192.0.2.0/28")
	temporaryService(t, s, "remote", func(service *corev1.Service) {
		scenario.IPv4Only(service)
		service.Annotations = map[string]string{"fairlead.dev/pool": "remote"}
	})
	addresses, err := s.Addresses(withTimeout(ctx, t), "remote", 1)
	must(t, err)
	wantVIP(t, s, viprequest.VIPName(addresses[0]), v1alpha1.VIPHeld, "False "+v1alpha1.VIPReasonNoCandidate, "10.87.0.0/16")
}

// TestASpeakerNamesItsMissingCapabilities starts a second speaker without any capability on a
// node.
func TestASpeakerNamesItsMissingCapabilities(t *testing.T) {
	s, ctx := connect(t)
	// A pod's program is not in the file system of the node.
	out, err := s.Output(ctx, "n1", "sh", "-c", "setpriv --bounding-set=-all --inh-caps=-all "+
		"/proc/$(pgrep -x fairlead-speake | head -1)/exe --node-name=n1 2>&1; echo status $?")
	must(t, err)
	for _, part := range []string{
		"CAP_NET_ADMIN", "CAP_NET_RAW", "remedy:", "status 1",
	} {
		if !strings.Contains(out, part) {
			t.Errorf("the output of a speaker without capabilities lacks %q:\n%s", part, out)
		}
	}
}
