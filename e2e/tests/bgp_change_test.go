package tests

import (
	"context"
	"errors"
	"net/netip"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

// setAnnounceModes changes the ways in which a pool is announced.
func setAnnounceModes(
	ctx context.Context, s *scenario.Scenario, pool string, ways ...v1alpha1.Announcement,
) error {
	return s.ChangePool(ctx, pool, func(spec *v1alpha1.VIPPoolSpec) { spec.Announce = ways })
}

// TestAPoolMovesFromTheLANToBGP and back, while a client behind the router sends requests.
func TestAPoolMovesFromTheLANToBGP(t *testing.T) {
	s, ctx := connect(t)
	s.NamedPool(t, "edge", func(pool *v1alpha1.VIPPool) { pool.Spec.Priority = 1 },
		"10.87.140.0/28", "fd87::140:0/124")
	s.CreateBGPPeer(t, "fabric", func(spec *v1alpha1.BGPPeerSpec) {
		spec.Addresses = []v1alpha1.RouterAddress{
			v1alpha1.RouterAddress(s.HostAddress(t, "router", true).String()),
		}
	})
	must(t, setAnnounceModes(ctx, s, "edge", v1alpha1.AnnounceLAN, v1alpha1.AnnounceBGP))
	router := s.StartRouterForTest(t, "router", routerConfig(t)) // allows the addresses of the pool
	must(t, setAnnounceModes(ctx, s, "edge", v1alpha1.AnnounceLAN))
	addresses := webService(t, s, "change", "n1", "n2")
	waitForSessions(t, s, "fabric", "3/3", "")
	hops := func(ctx context.Context, count int) error {
		return router.WaitForHops(ctx, count, addresses...)
	}
	lan, bgp := v1alpha1.AnnounceLAN, v1alpha1.AnnounceBGP
	thereAndBack := func(ctx context.Context, afterStep func()) error {
		for _, step := range []func() error{
			func() error { return hops(ctx, 0) },
			func() error { return errors.Join(setAnnounceModes(ctx, s, "edge", lan, bgp), hops(ctx, 3)) },
			func() error {
				return errors.Join(setAnnounceModes(ctx, s, "edge", bgp), waitUntilNotOnLAN(ctx, s, addresses))
			},
			func() error {
				return errors.Join(setAnnounceModes(ctx, s, "edge", lan, bgp), waitForHolders(ctx, s, addresses))
			},
			func() error { return errors.Join(setAnnounceModes(ctx, s, "edge", lan), hops(ctx, 0)) },
		} {
			if err := step(); err != nil {
				return err
			}
			afterStep()
		}
		return nil
	}
	// The default forwarding changes with the way, which may break a request in flight.
	must(t, thereAndBack(withTimeout(ctx, t), func() { waitForAllURLs(t, s, "far", scenario.URLs(addresses)) }))
	must(t, s.ChangePool(ctx, "edge", withTransparent))
	for _, addr := range addresses {
		waitUntilClientSeen(t, s, "far", addr, 2)
	}
	retryOnStall(t, func() error {
		return checkNoLoss(probeFromFarClient(t, s, addresses, func(ctx context.Context) error { return thereAndBack(ctx, func() {}) }))
	})
}

// waitUntilNotOnLAN waits until no node holds the VIPs on the LAN.
func waitUntilNotOnLAN(ctx context.Context, s *scenario.Scenario, addresses []netip.Addr) error {
	return scenario.Until(ctx, func() error {
		claims, err := s.HolderLeases(ctx)
		if err == nil && len(claims) > 0 {
			err = errors.New("there are still holder Leases")
		}
		for _, addr := range addresses {
			if vip, errVIP := s.VIP(ctx, addr); errVIP != nil || vip.Status.Node != v1alpha1.BGPNode {
				err = errors.Join(err, errVIP, errors.New("a VIP has a node"))
			}
		}
		return err
	})
}

// waitForHolders waits until a node holds each VIP.
func waitForHolders(ctx context.Context, s *scenario.Scenario, addresses []netip.Addr) error {
	for _, addr := range addresses {
		if _, err := s.Holder(ctx, addr, v1alpha1.BGPNode); err != nil {
			return err
		}
	}
	return nil
}

// TestMissingSessionsAreExplained at the BGPPeer that is wrong, while the others go on.
func TestMissingSessionsAreExplained(t *testing.T) {
	soakOnly(t, "waits for sessions to fail")
	s, ctx := connect(t)
	s.CreateBGPPoolAndPeer(t, nil)
	router := s.StartRouterForTest(t, "router", routerConfig(t))
	waitForSessions(t, s, "fabric", "3/3", "")
	address := v1alpha1.RouterAddress(s.HostAddress(t, "router", true).String())
	s.CreateBGPPeer(t, "twin", func(spec *v1alpha1.BGPPeerSpec) {
		spec.Addresses = []v1alpha1.RouterAddress{address}
	})
	waitForSessions(t, s, "twin", "0/3", "fabric")
	s.CreateBGPPeer(t, "nobody", func(spec *v1alpha1.BGPPeerSpec) {
		spec.Addresses = []v1alpha1.RouterAddress{
			v1alpha1.RouterAddress(s.HostAddress(t, "client", true).String()),
		}
	})
	waitForSessions(t, s, "nobody", "0/3", "refused")
	s.CreateBGPPeer(t, "nowhere", func(spec *v1alpha1.BGPPeerSpec) {
		spec.NodeSelector = &metav1.LabelSelector{MatchLabels: map[string]string{"no": "node"}}
	})
	waitForSessions(t, s, "nowhere", "0/0", "spec.nodeSelector")
	waitForSessions(t, s, "fabric", "3/3", "")
	addresses := webService(t, s, "explained", "n1")
	must(t, router.WaitForHops(withTimeout(ctx, t), 3, addresses...))
}

func TestAnASNumberOutOfRangeIsRefused(t *testing.T) {
	s, ctx := connect(t)
	for asn, want := range map[v1alpha1.ASN]string{
		0: "greater than or equal to 1", 65535: "are reserved", 1 << 32: "less than or equal to 4294967294",
	} {
		peer := &v1alpha1.BGPPeer{Name: "refused"}
		peer.Spec.LocalASN = asn
		_, err := s.Fairlead.FairleadV1alpha1().BGPPeers().Create(ctx, peer, metav1.CreateOptions{})
		if err == nil || !strings.Contains(err.Error(), "spec.localASN") || !strings.Contains(err.Error(), want) {
			t.Errorf("AS number %d is refused by %v, want %q", asn, err, want)
		}
	}
}
