package tests

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// foreignHost is a host on the LAN outside of the cluster.
const foreignHost = "router"

// addForeignAddress gives an address to the foreign host. The host does not announce the address, but
// answers requests for it.
func addForeignAddress(t *testing.T, s *scenario.Scenario, addr netip.Addr) {
	t.Helper()
	command := []string{
		"ip", "addr", "add", netip.PrefixFrom(addr, addr.BitLen()).String(), "dev", "eth0",
	}
	if addr.Is6() {
		command = append(command, "nodad")
	}
	_, err := s.Output(t.Context(), foreignHost, command...)
	must(t, err)
}

func removeForeignAddress(t *testing.T, s *scenario.Scenario, addr netip.Addr) {
	t.Helper()
	_, err := s.Output(context.Background(), foreignHost, "ip", "addr", "del",
		netip.PrefixFrom(addr, addr.BitLen()).String(), "dev", "eth0")
	must(t, err)
}

// waitForConflict waits until the conditions of a VIP report a conflict with a host. It returns
// the VIP.
func waitForConflict(
	t *testing.T, s *scenario.Scenario, addr netip.Addr, mac string,
) *v1alpha1.VIP {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	var vip *v1alpha1.VIP
	must(t, scenario.Until(ctx, func() (err error) {
		vip, err = s.VIP(ctx, addr)
		if err != nil {
			return err
		}
		condition := meta.FindStatusCondition(vip.Status.Conditions, v1alpha1.VIPConflict)
		if condition == nil || condition.Status != metav1.ConditionTrue ||
			!strings.Contains(condition.Message, mac) {
			return fmt.Errorf("VIP %s does not report a conflict with host %s: %+v", addr, mac,
				vip.Status.Conditions)
		}
		return nil
	}))
	return vip
}

func TestAHolderDefendsItsAddress(t *testing.T) {
	soakOnly(t, "waits for the refresh of announcements")
	s, ctx := connect(t)
	s.TemporaryPool(t)
	mac, err := s.Output(ctx, foreignHost, "cat", "/sys/class/net/eth0/address")
	must(t, err)
	addresses := webService(t, s, "taken", "n1", "n2")
	holders := map[netip.Addr]string{}
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
		holders[addr], err = s.Holder(withTimeout(ctx, t), addr, "")
		must(t, err)
	}
	// In the first seconds, the speaker would think that the other host was there before.
	time.Sleep(15 * time.Second)
	for _, addr := range addresses {
		addForeignAddress(t, s, addr)
	}
	for _, addr := range addresses {
		vip := waitForConflict(t, s, addr, mac)
		if vip.Status.Node != holders[addr] ||
			!meta.IsStatusConditionTrue(vip.Status.Conditions, v1alpha1.VIPHeld) {
			t.Errorf("VIP %s moved from %s to %q: %+v", addr, holders[addr], vip.Status.Node,
				vip.Status.Conditions)
		}
		waitForEvent(t, s, "VIP", vip.Name, v1alpha1.VIPReasonConflict, mac)
		removeForeignAddress(t, s, addr)
	}
	for _, addr := range addresses {
		s.WaitForAnswer(t, "client", addr, 80)
		vip, err := s.VIP(withTimeout(ctx, t), addr)
		must(t, err)
		if vip.Status.Node != holders[addr] {
			t.Errorf("VIP %s moved from %s to %q", addr, holders[addr], vip.Status.Node)
		}
	}
}
