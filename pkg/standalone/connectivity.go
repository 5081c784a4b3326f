package standalone

import (
	"context"
	"errors"
	"regexp"
	"strings"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// Test runs the connectivity test for the VIP with an address, or for all VIPs.
func (h *Host) Test(ctx context.Context, address string, connect bool, request connectivity.Request) (connectivity.Result, error) {
	address, port := connectivity.CutPort(address)
	file := h.File()
	vips := file.VIPs
	if address != "" {
		vip, err := findVIP(file, address)
		if err != nil {
			return connectivity.Result{}, err
		}
		vips = []*v1alpha1.VIP{vip}
	}
	test := connectivity.Test{
		Facts: connectivity.Facts{Subject: address, Request: request}, Question: connectivity.Question{Standby: true}, Connect: connect,
	}
	if address != "" {
		test.Question.VIP = vips[0].Name
	}
	elsewhere := map[string]error{}
	for _, vip := range vips {
		way := h.wayTo(vip)
		way.Frontends, _ = test.Question.Frontends(vip)
		if err := port.Apply(way); err != nil {
			return connectivity.Result{}, err
		}
		test.Targets = append(test.Targets, way)
		if way.Holder != "" && way.Holder != h.Name {
			elsewhere[way.Holder] = errors.New("it has the VIP: run fairlead-lb test there")
		}
	}
	test.Ask = func(ctx context.Context, _ []string, question connectivity.Question) connectivity.Replies {
		own, err := h.Prober.AnswerOwner(ctx, question)
		return connectivity.Replies{Findings: map[string]connectivity.Findings{h.Name: own}, Failures: elsewhere, Err: err}
	}
	return forHosts(test.Run(ctx)), nil
}

// wayTo returns who announces a VIP, as far as this host knows.
func (h *Host) wayTo(vip *v1alpha1.VIP) *connectivity.Target {
	way := &connectivity.Target{VIP: vip}
	verdict, refused := h.Speaker.Verdict(vip.Name)
	if routers, _ := h.Speaker.Route(vip); vip.Spec.ByBGP() && len(routers) > 0 && !refused {
		way.Announcers = []string{h.Name}
	}
	if !refused {
		way.Holder, _ = h.Elector.Holder(vip.Name)
	}
	failing := describeFailingHolder(way.Holder, h.Elector.Reports(vip.Name))
	switch {
	case refused, vip.Spec.OnLAN() && way.Holder == "" && verdict.Found():
		way.Verdict = verdict
	case vip.Spec.OnLAN() && way.Holder == "":
		way.Verdict = reason.NoHolder.As(h.Elector.Why(vip.Name))
	case vip.Spec.ByBGP() && len(way.Announcers) == 0:
		text, _ := h.describeRoutes(vip)
		way.Verdict = reason.NoRoute.As(text)
	case failing != "":
		way.Verdict = reason.HostCheckFails.For(failing)
	}
	return way
}

// forHosts adapts the words of a result, which are about the nodes and Services of a cluster.
func forHosts(result connectivity.Result) connectivity.Result {
	words := strings.NewReplacer("fairlead-speaker", "fairlead-lb", "its speaker", "fairlead-lb",
		"the speaker's", "the", "the speaker", "fairlead-lb", "no speaker makes tunnel probes", "nobody makes tunnel probes",
		"kubectl fairlead status", "fairlead-lb status", "kubectl fairlead why", "fairlead-lb status",
		"kubectl get bgppeers.fairlead.dev has the sessions of all nodes", "see fairlead-lb status",
		"spec.loadBalancerSourceRanges", "sourceRanges", "spec.announce", "announce",
		"the annotation fairlead.dev/proxy-protocol", "proxyProtocol", "a readinessProbe or health check", "a health check",
		" If the port is not for HTTP, say so in its appProtocol or name (tcp-…)", "", "Node ", "Host ",
		" (kube-proxy sets it by --conntrack-max-per-core)", "", "or the network plugin ", "",
		" that the VIPPool or the annotations of the Service name", " in the file")
	result.Proof = words.Replace(result.Proof)
	for i := range result.Paths {
		result.Paths[i].Service = ""
		for k := range result.Paths[i].Steps {
			step := &result.Paths[i].Steps[k]
			for _, text := range []*string{&step.Seen, &step.Cause, &step.Remedy} {
				*text = nodeWord.ReplaceAllStringFunc(words.Replace(reason.ForHosts(*text)), func(match string) string {
					return strings.Replace(match, "node", "host", 1)
				})
			}
		}
	}
	return result
}

// nodeWord matches the word node, but not a name such as node-1.
var nodeWord = regexp.MustCompile(`\bnode(s|'s|s')?( |$)`)
