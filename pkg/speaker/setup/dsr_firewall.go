package setup

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

// dsrFirewall finds the frontends with DSR of which a firewall would admit only the SYNs: see model.Needs.IPVSConntrack.
// inputFirewall reports rules that cannot be read.
func (s survey) dsrFirewall(ctx context.Context, syns []firewall.Packet) (findings []sysctl.Finding) {
	if len(syns) == 0 || !s.neededSysctls().HasIPVSConntrack() {
		return nil
	}
	if chains, _ := s.findDropChains(ctx, "input"); len(chains) == 0 {
		return nil
	}
	rules, err := firewall.Open(StandaloneTable)
	if err != nil {
		return nil
	}
	defer rules.Close()
	for _, syn := range syns {
		chain, err := rules.AdmitsOnlyNew(syn)
		if err != nil || chain == (firewall.DropChain{}) {
			continue
		}
		findings = append(findings, sysctl.Finding{
			What: "frontend " + netip.AddrPortFrom(syn.To.Addr, syn.To.Port).String(), State: sysctl.NeedsYou,
			Why:    "with net.ipv4.vs.conntrack=1, only the first packet of a connection by Direct or Tunnel is new",
			Detail: chain.String() + " admits the port only in the conntrack state new, so every request fails",
			Remedy: fmt.Sprintf("let the rule for TCP port %d accept the state untracked, too, or remove its condition on the state", syn.To.Port),
		})
	}
	return findings
}
