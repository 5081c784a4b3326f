package tests

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

func allowEgress(spec *v1alpha1.VIPPoolSpec) { spec.AllowEgress = true }

// waitForSource waits until a server sees a pod with the VIP of each family as source IP, or with another address.
func waitForSource(t *testing.T, s *scenario.Scenario, pod, server string, vips []netip.Addr, wantVIP bool) {
	t.Helper()
	ctx := withTimeout(t.Context(), t)
	for _, vip := range vips {
		url := scenario.URL(s.HostAddress(t, server, vip.Is4()), 8080)
		must(t, scenario.Until(ctx, func() error {
			replies, err := sendHTTPRequests(ctx, s, pod, 1, url)
			if err == nil && (replies[0].client == vip.String()) != wantVIP {
				err = fmt.Errorf("%s sees %s as %s; the VIP is %s, and wanted: %v", server, pod, replies[0].client, vip, wantVIP)
			}
			return err
		}))
	}
}

// addEgressPod adds a pod to a Service of serviceWithPods, until the test ends or deletes it.
func addEgressPod(t *testing.T, s *scenario.Scenario, service, name, node string) cluster.Pod {
	t.Helper()
	pod, err := s.AddPod(t.Context(), cluster.Pod{
		Name: name, Namespace: scenario.Namespace, Node: node, Labels: map[string]string{"app": service}, Listen: []string{"http:8080"},
	})
	must(t, err)
	t.Cleanup(func() { _ = s.DeletePod(context.Background(), name) }) // the test may have deleted it
	return pod
}

func TestEgressLeavesWithTheVIP(t *testing.T) {
	s, ctx := connect(t)
	pool := s.TemporaryPool(t)
	for _, host := range []string{"far", "client", "n3"} {
		s.Serve(t, host, "http:8080", "udp:9000")
	}
	vips := serviceWithPods(t, s, "mail", nil, nil, annotate("kube-vip.io/egress", "true"))
	first := addEgressPod(t, s, "mail", "mail-a", "n2")
	other := addEgressPod(t, s, "other", "other", "n2")
	wantService(t, s, "mail", "spec.allowEgress")
	waitForSource(t, s, "mail-a", "far", vips, false)
	flow, _ := openConnectionFrom(t, s, "mail-a", "udp", 0, netip.AddrPortFrom(s.HostAddress(t, "far", vips[0].Is4()), 9000))

	must(t, s.ChangePool(ctx, pool, allowEgress))
	waitForSource(t, s, "mail-a", "far", vips, true)
	for _, vip := range vips {
		awaitHolder(t, s, vip, "n2")
	}
	must(t, scenario.Until(withTimeout(ctx, t), func() error {
		flow.mustRequest()
		if !strings.Contains(flow.replies.Text(), " "+vips[0].String()) {
			return fmt.Errorf("a UDP flow from before keeps its source IP: %s", flow.replies.Text())
		}
		return nil
	}))
	waitForSource(t, s, "other", "far", vips, false)
	waitForSource(t, s, "mail-a", "n3", vips, false)
	waitForAllAnswers(t, s, "client", vips...)
	waitForAllAnswers(t, s, "mail-a", vips...)

	second := addEgressPod(t, s, "mail", "mail-b", "n3")
	wantService(t, s, "mail", second.Addresses[0].String(), "n3")
	waitForTest(t, "mail --no-connect", anyVerdict, okStep("egress", "n2", first.Addresses[0].String()),
		testStep{"egress", connectivity.Warning, reason.EgressIncomplete.Code, nil})
	waitForSource(t, s, "mail-b", "far", vips, false)
	for i, addr := range second.Addresses {
		replies, err := sendHTTPRequests(t.Context(), s, "mail-a", 1, scenario.URL(addr, 8080), scenario.URL(other.Addresses[i], 8080))
		must(t, err)
		if replies[0].client == vips[i].String() || replies[1].client == vips[i].String() {
			t.Errorf("pods see another pod as the VIP: %v", replies)
		}
	}

	must(t, s.SetPodReady(t.Context(), "mail-b", false))
	must(t, s.DeletePod(t.Context(), "mail-a"))
	waitForSource(t, s, "mail-b", "far", vips, true)
	patchService(t, s, "mail", `{"metadata": {"annotations": {"fairlead.dev/egress": "10.87.1.0/24, fd87::1:0/112"}}}`)
	waitForSource(t, s, "mail-b", "far", vips, false)
	waitForSource(t, s, "mail-b", "client", vips, true)
	must(t, s.DeletePod(t.Context(), "mail-b"))
	wantNoGatewayState(t, s)
}

func TestEgressLeavesThePodAWayOutWithoutItsSpeaker(t *testing.T) {
	s, ctx := connect(t)
	must(t, s.ChangePool(ctx, s.TemporaryPool(t), allowEgress))
	s.Serve(t, "far", "http:8080")
	vips := serviceWithPods(t, s, "mail", []string{"n2"}, nil, annotate(viprequest.AnnotationEgress, "true"))
	waitForSource(t, s, "mail-1", "far", vips, true)
	must(t, s.Fault(ctx, cluster.KillSpeaker, "n2"))
	defer func() {
		must(t, s.Fault(t.Context(), cluster.StartSpeaker, "n2"))
		waitForSource(t, s, "mail-1", "far", vips, true)
	}()
	waitForSource(t, s, "mail-1", "far", vips, false)
}

func TestEgressThroughAGatewayFollowsThePods(t *testing.T) {
	soakOnly(t, "it takes a minute")
	s, _ := connect(t)
	buildDMZ(t, s)
	dmzPool(t, s, throughDMZ, allowEgress)
	s.Serve(t, "far", "http:8080")
	vips := serviceWithPods(t, s, "mail", nil, nil, annotate(viprequest.AnnotationEgress, "true"))
	addEgressPod(t, s, "mail", "mail-a", "n3")
	waitForSource(t, s, "mail-a", "far", vips, true)

	// A drain: the VIP stays while only this node has a pod.
	must(t, s.Cordon(t.Context(), "n3", true))
	waitForSource(t, s, "mail-a", "far", vips, true)
	addEgressPod(t, s, "mail", "mail-b", "n1")
	waitForSource(t, s, "mail-b", "far", vips, true)
	must(t, errors.Join(s.DeletePod(t.Context(), "mail-a"), s.Cordon(t.Context(), "n3", false)))

	addEgressPod(t, s, "mail", "mail-c", "n2")
	whilePoweredOff(t, s, "n1", func() {
		started := time.Now()
		waitForSource(t, s, "mail-c", "far", vips, true)
		t.Logf("the pod of another node has the VIP %s after the loss of power", time.Since(started).Round(100*time.Millisecond))
		waitForAllAnswers(t, s, "far", vips...)
	})
}

func TestEgressByBGPHasOneAnnouncer(t *testing.T) {
	soakOnly(t, "it takes a minute")
	s, ctx := connect(t)
	s.CreateBGPPoolAndPeer(t, func(spec *v1alpha1.BGPPeerSpec) { spec.BFD = true })
	must(t, s.ChangePool(ctx, "edge", allowEgress))
	router := s.StartRouterForTest(t, "router", routerConfig(t))
	waitForSessions(t, s, "fabric", "3/3", "") // the announcer may change with each new session
	s.Serve(t, "far", "http:8080")
	vips := serviceWithPods(t, s, "mail", []string{"n1", "n2"}, nil, annotate(viprequest.AnnotationEgress, "true"))
	announcer := func() (number string) {
		t.Helper()
		must(t, router.WaitForHops(withTimeout(t.Context(), t), 1, vips...))
		hops, err := router.NextHops(t.Context(), vips[0])
		must(t, err)
		return hops[0][strings.LastIndexAny(hops[0], ".:")+1:]
	}
	waitForForwardingProblem(t, s, "mail", vips[0], reason.NoEgress, vips[0].String(), "podAffinity")
	first := announcer()
	second := map[string]string{"1": "2", "2": "1"}[first]
	waitForSource(t, s, "mail-"+first, "far", vips, true)
	waitForSource(t, s, "mail-"+second, "far", vips, false)
	waitForAllAnswers(t, s, "far", vips...)
	whilePoweredOff(t, s, "n"+first, func() {
		started := time.Now()
		waitForSource(t, s, "mail-"+second, "far", vips, true)
		t.Logf("the pod of another node has the VIP %s after the loss of power", time.Since(started).Round(100*time.Millisecond))
		if now := announcer(); now != second {
			t.Errorf("node n%s announces the VIP, want n%s", now, second)
		}
	})
}
