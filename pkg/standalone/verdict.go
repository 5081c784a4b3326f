package standalone

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/diagnose/connectivity"
	"github.com/fairlead/fairlead/pkg/election/leaseless"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// This file has the findings that the commands status and test share.

// ineligibleHosts returns the running hosts that could not hold a VIP, this host first. ofPeers is the result of
// Elector.PeerObstacles.
func (h *Host) ineligibleHosts(file *Content, vip *v1alpha1.VIP, ofPeers map[string][]leaseless.PeerObstacle) (all []IneligibleHost) {
	add := func(host string, found reason.Finding) {
		all = append(all, IneligibleHost{Host: host, Cause: found.Sentence(), Remedy: file.withUnlisting(vip, found.Remedy())})
	}
	if own := h.ownObstacle(vip.Name); own.Found() {
		add(h.Name, own.In(reason.OnHosts))
	}
	for _, peer := range ofPeers[vip.Name] {
		if peer.Cause == "" {
			add(peer.Host, reason.UnreportedCause.For())
		} else {
			add(peer.Host, reason.Quoted.Quoting(peer.Cause, peer.Remedy))
		}
	}
	return all
}

// withUnlisting adds to a remedy how to take a host off a VIP's list, if the VIP has other hosts.
func (c *Content) withUnlisting(vip *v1alpha1.VIP, remedy string) string {
	order := c.Order[vip.Name]
	if len(slices.DeleteFunc(slices.Clone(c.Hosts), func(host lbyaml.Host) bool { return !IsHost(host, order) })) < 2 {
		return remedy
	}

	field := `the VIP's field "hosts"`
	if leader, err := viprequest.ParseVIPName(c.MovesWith[vip.Name]); err == nil {
		field = fmt.Sprintf(`the field "hosts" of VIP %s`, leader)
	} else if lbyaml.IsControlPlane(vip) {
		field = `the top-level field "hosts"`
	}
	return reason.Continued(strings.TrimPrefix(remedy+". "+reason.Unlist.For(field).Remedy(), ". "))
}

// whyNoHolder returns the cause and the remedy for a Layer 2 VIP that no host holds.
func (h *Host) whyNoHolder(file *Content, vip *v1alpha1.VIP, ineligible []IneligibleHost) reason.Finding {
	reports := h.Elector.Reports(vip.Name)
	isBarred := func(host string) bool { return reports[host].Required && reports[host].Fault }
	_, isListed := reports[h.Name]
	mayTake := isListed && !isBarred(h.Name) && !h.ownObstacle(vip.Name).Found()
	// If this host could take the VIP, only its elector knows what it is waiting for.
	if mayTake {
		return reason.NoHolder.As(h.Elector.Why(vip.Name))
	}

	if len(ineligible) > 0 && !isBarred(h.Name) {
		return ineligible[0].finding()
	}
	hosts := append([]string{h.Name}, slices.Sorted(maps.Keys(reports))...)
	i := slices.IndexFunc(hosts, isBarred)
	if i < 0 {
		return reason.NoHolder.As(h.Elector.Why(vip.Name))
	}
	found := reason.NoHostPasses.For(hosts[i], reports[hosts[i]].Failure)
	if len(file.Failovers[cmp.Or(file.MovesWith[vip.Name], vip.Name)].Notify) > 0 {
		return found.WithRemedy(reason.StartsOnlyOnMaster.For())
	}
	return found
}

// whySeveralHolders returns a finding if more than one machine has a VIP.
func (h *Host) whySeveralHolders(vip *v1alpha1.VIP) reason.Finding {
	if holders := h.Elector.Claimants(vip.Name); len(holders) > 1 {
		return reason.SeveralHolders.For(strings.Join(holders, " and "), h.Port)
	}
	found := h.Speaker.AddressConflict(vip.Name)
	if !found.Found() || !vip.Spec.OnLAN() {
		return reason.Finding{}
	}
	if remedy := h.conflictRemedy(); remedy.Found() {
		return found.WithRemedy(remedy)
	}
	return found
}

// conflictRemedy returns the remedy for an address conflict if the other machine may be a listed host.
func (h *Host) conflictRemedy() reason.Finding {
	for _, peer := range h.Elector.Peers() {
		if peer.Host == "" {
			return reason.MayBeUnheardHost.For(peer.Addresses[0], h.Port)
		}
	}
	return reason.Finding{}
}

// whyNotListening returns a finding if a host check of a floating address names a port whose server does not listen at
// that address, so that the check passes while clients are refused. A port without any listener is left to the check,
// which fails unless a DNAT rule serves the port.
func (c *Content) whyNotListening(vip *v1alpha1.VIP, host string, listeners connectivity.Listeners) (note reason.Finding) {
	if !reason.OnlyOpensPorts(vip) {
		return reason.Finding{}
	}
	addr := netip.MustParseAddr(vip.Spec.Address)
	for _, port := range c.checkedPorts(vip) {
		bound := listeners.BoundElsewhere(addr, port)
		if len(bound) == 0 {
			continue
		}

		args := []any{host, fmt.Sprintf("%d/%s", port.Number, port.Protocol), model.JoinTruncated(model.Map(bound, netip.Addr.String), ", "), addr}
		// A port on loopback, beside servers that listen at the VIP, is usually a health endpoint.
		isHidden := !slices.ContainsFunc(bound, func(a netip.Addr) bool { return !a.IsLoopback() })
		if !isHidden || isServicePort(port.Number) || len(listeners.PortsAt(addr)) == 0 {
			return reason.OpenPortBoundElsewhere.For(args...)
		}
		note = reason.OnlyForTheHost.For(args...)
	}
	return note
}

// isServicePort reports whether clients are expected at a port: a system port, or that of MySQL or PostgreSQL.
func isServicePort(port uint16) bool {
	return port < 1024 || port == 3306 || port == 5432
}

// problemsOfHolder returns the problems of a VIP that has too many holders, or whose holder does not serve it.
func (h *Host) problemsOfHolder(file *Content, vip *v1alpha1.VIP, listeners func() connectivity.Listeners) []reason.Finding {
	found := []reason.Finding{h.whySeveralHolders(vip)}
	if holder, _ := h.Elector.Holder(vip.Name); holder == h.Name && len(file.checkedPorts(vip)) > 0 {
		found = append(found, file.whyNotListening(vip, h.Name, listeners()))
	}
	return slices.DeleteFunc(found, func(f reason.Finding) bool { return !f.Found() })
}

// recheckTimeout limits the connections of failedChecks, so that a host that is down does not hold up a command.
const recheckTimeout = time.Second

// failedChecks returns the items that make the command check fail for a file. It leaves out what a running fairlead-lb
// has already proved or reports otherwise: its kernel features, its obstacles and closed ports.
func (h *Host) failedChecks(ctx context.Context, file *Content) (found []reason.Finding) {
	ctx, cancel := context.WithTimeout(ctx, recheckTimeout)
	defer cancel()
	add := func(kind *reason.Reason, findings []sysctl.Finding) {
		for _, item := range sysctl.Missing(findings) {
			found = append(found, kind.Quoting(item.What+": "+item.Detail, item.Remedy))
		}
	}

	own, _ := localAddresses() // CheckCommands reports the error
	_, scripts := file.CheckScripts()
	add(reason.RouterBetween, file.CheckRouters())
	add(reason.FailedCheck, slices.Concat(h.CheckFirewall(file.Packets(true)), scripts, file.findNodePorts(ctx, own, newOwnPorts().probe)))
	// Clients that use a DNS name need no certificate for the VIP.
	add(reason.DoubtfulCheck, file.CheckCertificates(ctx))
	return found
}

// limitedTo returns a copy of the file with only one VIP.
func (c *Content) limitedTo(vip *v1alpha1.VIP) *Content {
	file := *c.HostFile
	file.VIPs = []*v1alpha1.VIP{vip}
	file.Order = map[string][]netip.Addr{vip.Name: c.Order[vip.Name]}
	file.Failovers = map[string]lbyaml.Failover{vip.Name: c.Failovers[cmp.Or(c.MovesWith[vip.Name], vip.Name)]}
	return &Content{HostFile: &file, Path: c.Path}
}
