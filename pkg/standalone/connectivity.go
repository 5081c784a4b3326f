package standalone

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Test runs the connectivity test for the VIP that has the given address, or for all VIPs if address is empty.
func (h *Host) Test(ctx context.Context, address string, connect bool, request connectivity.Request) (connectivity.Result, error) {
	h.awaitStart(ctx)
	address, port := connectivity.CutPort(address)
	file := h.File()
	vips, checked := file.VIPs, file
	if address != "" {
		vip, err := findVIP(file, address)
		if err != nil {
			return connectivity.Result{}, err
		}
		vips = []*v1alpha1.VIP{vip}
		checked = file.limitedTo(vip)
	}
	test := connectivity.Test{
		Facts:    connectivity.Facts{Subject: address, Request: request, Wording: reason.OnHosts, OnBalancer: true},
		Question: connectivity.Question{Standby: true}, Connect: connect,
	}
	if address != "" {
		test.Question.VIP = vips[0].Name
	}

	elsewhere := map[string]error{}
	listeners, ofPeers := readListeners(), h.Elector.PeerObstacles()
	for _, vip := range vips {
		ineligible := h.ineligibleHosts(file, vip, ofPeers)
		way := h.wayTo(file, vip, ineligible)
		way.Listeners, way.ConflictRemedy = listeners, h.conflictRemedy()
		way.HostProblems = slices.Concat(h.problemsOfHolder(file, vip, func() connectivity.Listeners { return listeners }),
			model.Map(ineligible, IneligibleHost.finding))
		way.Frontends, _ = test.Question.Frontends(vip)
		if err := port.Apply(way, nil); err != nil {
			return connectivity.Result{}, err
		}
		test.Targets = append(test.Targets, way)
		if way.Holder != "" && way.Holder != h.Name {
			elsewhere[way.Holder] = errors.New("that host holds the VIP. Run fairlead-lb test on it")
		}
	}
	first := test.Targets[0] // a file has at least one VIP
	first.HostProblems = append(h.failedChecks(ctx, checked), first.HostProblems...)
	connectivity.GuessPorts(test.Targets, file.checkedPorts)

	test.Ask = func(ctx context.Context, _ []string, question connectivity.Question) connectivity.Replies {
		own, err := h.Prober.AnswerOwner(ctx, question)
		return connectivity.Replies{Findings: map[string]connectivity.Findings{h.Name: own}, Failures: elsewhere, Err: err}
	}
	result := test.Run(ctx)
	if !result.Healthy {
		return result, findMoved(test.Targets, func(vip *v1alpha1.VIP) *connectivity.Target { return h.wayTo(file, vip, nil) })
	}
	return result, nil
}

// readListeners returns the listening sockets of this host. After an error it returns none, so that no port is tested.
func readListeners() connectivity.Listeners {
	listeners, _ := netif.Listeners()
	return listeners
}

// checkedPorts returns the ports of this host to which the host checks of a VIP connect.
func (c *Content) checkedPorts(vip *v1alpha1.VIP) (ports []connectivity.Port) {
	for _, check := range c.Failovers[vip.Name].Checks {
		target := check.Probe.Target
		if addr := target.Addr.Addr(); addr.IsLoopback() || addr == netip.MustParseAddr(vip.Spec.Address) {
			ports = append(ports, connectivity.Port{Number: target.Addr.Port(), Protocol: target.Check.Type.Transport()})
		}
	}
	return ports
}

// errMoved means that a connectivity test failed, but that its result is unreliable because a VIP moved to another host
// during the test. For example, the test would mistake the new holder for a machine with a conflicting address.
var errMoved = errors.New("a VIP moved to another host during the test, so the result is not reliable. Run the test again")

// findMoved returns errMoved if the holder of a VIP is not the one that the test assumed.
func findMoved(tested []*connectivity.Target, current func(*v1alpha1.VIP) *connectivity.Target) error {
	for _, target := range tested {
		if current(target.VIP).Holder != target.Holder {
			return errMoved
		}
	}
	return nil
}

// wayTo returns the test target for a VIP: which host announces it and any known problem, as far as this host knows.
func (h *Host) wayTo(file *Content, vip *v1alpha1.VIP, ineligible []IneligibleHost) *connectivity.Target {
	way := &connectivity.Target{VIP: vip}
	verdict, refused := h.Speaker.Verdict(vip.Name)
	if routers, _ := h.Speaker.Route(vip); vip.Spec.ByBGP() && len(routers) > 0 && !refused {
		way.Announcers = []string{h.Name}
	}
	if !refused {
		way.Holder, _ = h.Elector.Holder(vip.Name)
	}

	switch {
	case refused:
		way.Verdict = verdict
	case vip.Spec.OnLAN() && way.Holder == "":
		way.Verdict = h.whyNoHolder(file, vip, ineligible)
	case vip.Spec.ByBGP() && len(way.Announcers) == 0:
		text, _ := h.describeRoutes(vip)
		way.Verdict = reason.NoRoute.As(text)
	default:
		way.Verdict = cmp.Or(judgeHolder(way.Holder, h.Elector.Reports(vip.Name), file.Failovers[vip.Name].Checks), h.Speaker.Unanswered(vip.Name))
	}
	return way
}
