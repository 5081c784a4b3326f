package setup

import (
	"context"
	"fmt"
	"net/netip"

	"k8s.io/klog/v2"

	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// LogDSRFirewall logs the findings that "fairlead-lb check" would print about firewalls that break direct server return
// (DSR). Call it after each call of the method Provide, because the result depends on the configuration: adding one
// masqueraded port changes the conntrack state in which the firewall sees the packets of all other ports.
func (l *Layers) LogDSRFirewall(ctx context.Context, syns []firewall.Packet) {
	for _, finding := range l.CheckDSRFirewall(syns) {
		logger := klog.FromContext(ctx).WithValues("reason", finding.Detail, "remedy", finding.Remedy)
		if finding.State == sysctl.Note {
			logger.Info("A firewall may break connections to " + finding.What)
		} else {
			logger.Error(nil, "A firewall breaks connections to "+finding.What)
		}
	}
}

// ClosedPorts returns a problem for each chain of this host's firewall that surely drops some of the packets. If the rules
// cannot be read, it returns nothing, because checkInputFirewall reports that.
func (l *Layers) ClosedPorts(packets []firewall.Packet) (closed []reason.Problem) {
	if len(packets) == 0 || l.node.Isolated() {
		return nil
	}

	ports, _ := firewall.ClosedPorts(StandaloneTable, packets)
	for _, port := range ports {
		p, chain := port.Packet, port.Chain
		found := reason.FirewallClosesPort.For(chain.String(), p.To.Port, p.To.Proto, firewallRemedy(chain, p))
		if p.AnswerOf.IsValid() {
			found = reason.FirewallDropsReplies.For(chain.String(), p.AnswerOf, chain.AcceptAnswers(netip.Addr{}))
		}
		closed = append(closed, reason.Problem{Finding: found.In(reason.OnHosts), VIP: p.To.Addr})
	}
	return closed
}

// CheckDSRFirewall finds the DSR frontends for which a firewall would allow the client's SYN but drop its later
// packets. If the rules cannot be read, it returns nothing, because checkInputFirewall reports that.
func (l *Layers) CheckDSRFirewall(syns []firewall.Packet) (findings []sysctl.Finding) {
	if len(syns) == 0 {
		return nil
	}

	rules, err := firewall.Open(StandaloneTable)
	if err != nil {
		return nil
	}
	defer rules.Close()

	later := l.conntrackStateAfterSYN()
	for _, syn := range syns {
		chain, forAll, err := rules.AdmitsOnlySYN(syn, later)
		if err != nil || chain == (firewall.DropChain{}) {
			continue
		}

		finding := sysctl.Finding{
			What: "frontend " + netip.AddrPortFrom(syn.To.Addr, syn.To.Port).String(), State: sysctl.NeedsYou,
			Why: "in forwarding mode Direct or Tunnel, the firewall never sees the replies, so it does not treat connections as established",
			Detail: fmt.Sprintf("%s allows a client's SYN but drops its later packets, which have the conntrack state "+
				"%s", chain, later),
			Remedy: "run " + chain.AcceptWithoutSYN(syn) + ". Then add the same rule to the firewall's permanent " +
				"configuration",
		}

		if !forAll {
			finding.Detail += ", unless a rule allows the client's address"
		}
		// A rule may allow the clients by address, which this check cannot tell. With keepalived the packets have the
		// same conntrack state, so a site that worked with keepalived already has such a rule. So report only a note.
		if !forAll && later == firewall.LaterNew {
			finding.State = sysctl.Note
		}
		findings = append(findings, finding)
	}
	return findings
}

// conntrackStateAfterSYN returns the conntrack state in which a firewall sees a DSR client's packets after the SYN (see
// model.Needs.IPVSConntrack). Packets that conntrack would classify as invalid are made untracked by Fairlead's rules.
func (l *Layers) conntrackStateAfterSYN() firewall.LaterState {
	sysctls := l.neededSysctls()
	if sysctls.HasIPVSConntrack() || !sysctls.HasLooseConntrack() {
		return firewall.LaterUntracked
	}
	return firewall.LaterNew
}
