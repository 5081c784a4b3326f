package connectivity

import (
	"net/netip"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

const stepEgress = "egress"

// checkEgress checks that nftables has an entry for each pod whose outgoing traffic should get the VIP as source IP. It
// records the pods with and without an entry in the findings.
func (v *vipProbe) checkEgress() {
	for _, pod := range v.vipPlan.EgressPods() {
		if v.kernel.HasEgress(pod) {
			v.found.EgressPods = append(v.found.EgressPods, pod)
		} else {
			v.found.EgressMissing = append(v.found.EgressMissing, pod)
		}
	}
}

// egressSteps names the pods that leave the cluster with the VIP as source IP, and warns of those that do not.
func (j *judge) egressSteps() []Step {
	if j.frontend.Egress == nil {
		return nil
	}

	steps := j.stepsPerNode(stepEgress, func(node string, _ *PortFindings) Step {
		switch saw := j.vipByNode[node]; {
		case len(saw.EgressMissing) > 0:
			return j.newStep("", Broken, "the nftables SNAT rule for %s is "+
				"missing", listAddrs(saw.EgressMissing)).because(reason.KernelLacks.For(node))
		case len(saw.EgressPods) > 0:
			return j.newStep("", OK, "nftables uses the VIP as source IP for %s (not tested from a pod)", listAddrs(saw.EgressPods))
		}
		return j.newStep("", Untried, "no pod on this node uses the VIP as source IP")
	})

	if remark := reason.ForwardingProblemsOf(j.VIP).Of(ServiceOf(j.frontend)).Find(reason.NoEgress); remark != nil {
		s := j.newStep(stepEgress, Warning, "some pods do not use the VIP as source IP")
		steps = append(steps, s.because(reason.EgressIncomplete.For(remark.Message)))
	}
	return steps
}

func listAddrs(addrs []netip.Addr) string { return listNames(model.Map(addrs, netip.Addr.String)) }
