package setup

import (
	"context"
	"errors"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

// networkPolicies finds out whether packets to pods of this node can pass the forward hook.
func (s survey) networkPolicies(ctx context.Context) sysctl.Finding {
	finding := sysctl.Finding{
		What: "NetworkPolicies", State: sysctl.OK,
		Why: "plugins such as Calico enforce them only for packets that pass the forward hook",
	}
	if s.node.Isolated() || s.table == nil {
		return finding // the host forwards all packets, or nftables is a finding of its own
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
		finding.Detail = "policies may not apply to connections from VIPs to pods of this node"
		finding.Remedy = err.Error()
	}
	return finding
}
