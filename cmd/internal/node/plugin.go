package node

import (
	"context"

	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/host"
	"github.com/fairlead/fairlead/pkg/netif"
)

// policies tries whether packets to pods of this node can pass the forward hook.
func (l *Layers) policies(ctx context.Context) host.Finding {
	finding := host.Finding{
		What: "NetworkPolicies", State: host.OK,
		Why: "plugins such as Calico enforce them only for packets that pass the forward hook",
	}
	if l.node.Isolated() || l.table == nil {
		return finding // the host forwards all packets, or nftables is a finding of its own
	}
	err := errNoLoop
	if !l.node.NoLoop {
		if err = datapath.CheckLoop(ctx, l.table); err == nil {
			err = canLoop()
		}
	}
	if err != nil {
		finding.State = host.Note
		finding.Detail = "policies may not apply to connections from VIPs to pods of this node"
		finding.Remedy = err.Error()
	}
	return finding
}

func canLoop() error {
	interfaces, err := netif.New(nil)
	if err != nil {
		return err
	}
	defer interfaces.Close()
	return interfaces.CanLoop()
}
