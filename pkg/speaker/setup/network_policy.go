package setup

import (
	"context"
	"errors"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

// checkNetworkPolicies checks that packets from IPVS to pods on this node can be sent through netfilter's forward hook,
// where network plugins enforce NetworkPolicies.
func (s hostChecker) checkNetworkPolicies(ctx context.Context) sysctl.Finding {
	finding := sysctl.Finding{
		What: "NetworkPolicies", State: sysctl.OK,
		Why: "network plugins such as Calico only enforce NetworkPolicies for packets that pass through netfilter's forward hook",
	}
	if s.node.Isolated() {
		return finding // with --placement=isolated, all packets pass the host's forward hook anyway
	}
	if s.table == nil {
		finding.State, finding.Detail = sysctl.Note, "not checked, because this check needs nftables (see the \"nftables\" row)"
		return finding
	}
	err := errNoPolicyLoop
	if !s.node.NoPolicyLoop {
		err = datapath.CheckPolicyLoop(ctx, s.table)
	}
	if err == nil && s.modules.state("veth") == moduleMissing {
		err = errors.New(modprobeRemedy([]string{"veth"}))
	}
	if err != nil {
		finding.State = sysctl.Note
		finding.Detail = "NetworkPolicies may not be enforced for connections through a VIP to pods on this node"
		finding.Remedy = err.Error()
	}
	return finding
}
