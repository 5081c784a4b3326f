package setup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/isolated"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

// checkSettings checks the settings of IPVS, and the sysctls.
func (s hostChecker) checkSettings() (findings []sysctl.Finding) {
	if s.ipvs != nil {
		findings = append(connTableFindings(bucketFile), checkIdleTimeout(s.ipvs.PredictIdleTimeout))
	}
	return append(findings, s.checkSysctls()...)
}

func checkIdleTimeout(read func() (time.Duration, error)) sysctl.Finding {
	finding := sysctl.Finding{
		What:  "IPVS timeout",
		State: sysctl.OK,
		Why:   "to keep idle TCP connections open",
	}
	timeout, err := read()
	if err != nil {
		finding.State = sysctl.NeedsYou
		finding.Detail = err.Error()
	} else if timeout < ipvs.IdleTimeout {
		finding.State, finding.Detail = sysctl.Note, fmt.Sprintf("another program set the IPVS timeout for idle TCP connections to "+
			"%v", timeout)
		finding.Remedy = fmt.Sprintf("run ipvsadm --set %.0f 0 0. Also raise the timeout in the program that lowered it (for "+
			"kube-proxy, --ipvs-tcp-timeout)",
			ipvs.IdleTimeout.Seconds())
	}
	return finding
}

func (s hostChecker) checkSysctls() []sysctl.Finding {
	if !s.node.Isolated() {
		host := s.neededSysctls()
		return append(host.Survey(), host.SurveyTimeouts()...)
	}

	if s.namespace == nil {
		return nil // the missing network namespace is reported separately
	}
	if _, err := net.InterfaceByName(isolated.HostLink); err != nil {
		return []sysctl.Finding{{
			What: "link " + isolated.HostLink, State: sysctl.AtStart, Detail: "the link does not exist yet",
			Why: "to connect the datapath to the host",
		}}
	}

	findings := s.outsideSysctls().Survey()
	err := s.namespace.Do(func() error {
		for _, finding := range s.sysctlsOf(sysctl.Inside, isolated.InsideLink).Survey() {
			finding.What += " (inside)"
			findings = append(findings, finding)
		}
		return nil
	})
	if err != nil {
		findings = append(
			findings,
			sysctl.Finding{
				What:   "sysctls (inside)",
				State:  sysctl.NeedsYou,
				Detail: err.Error(),
				Why:    "to balance connections",
			},
		)
	}
	return findings
}

// checkOtherPrograms checks for firewalls and other programs on this node that interfere with Fairlead. returnPaths is
// the result of a check that the caller has run. It is passed in only so that it appears at the right position in the
// output.
func (s hostChecker) checkOtherPrograms(ctx context.Context, returnPaths sysctl.Finding) []sysctl.Finding {
	findings := s.checkForwardFirewalls(ctx)
	if !s.node.Isolated() {
		findings = append(findings, s.checkInputFirewall(ctx), s.checkTunnels())
		findings = append(findings, s.checkFlowtables()...)
	}
	if !s.node.standalone() {
		findings = append(findings, s.node.tunnelProbeFindings()...)
		findings = append(findings, s.checkNetworkPolicies(ctx))
	} else {
		findings = append(findings, checkCalicoNodePorts(findCalico())...)
	}
	return append(findings, returnPaths, s.checkKubeProxy())
}

// lacksNFTables reports whether the module nf_tables is not known to be loaded, so that reading rules would either load
// it or fail.
func (s hostChecker) lacksNFTables() bool {
	return s.table == nil && (s.modules.mayLoad("nf_tables") || s.modules.state("nf_tables") == moduleMissing)
}

// findDropChains lists the nftables chains on a hook that drop packets by default. There are none if nf_tables is not
// loaded.
func (s hostChecker) findDropChains(ctx context.Context, hook string) ([]firewall.DropChain, error) {
	switch {
	case !s.lacksNFTables():
		return firewall.DropChains(ctx, hook)
	case s.modules.state("nf_tables") == moduleUnknown: // the module may be built in, so rules may exist
		return nil, errors.New("not checked, because reading the rules could load the kernel module nf_tables")
	}
	return nil, nil
}

// noteLegacyRules downgrades an OK finding to a note if iptables-legacy has a filter table, because Fairlead cannot
// read those rules through netlink.
func (s hostChecker) noteLegacyRules(finding sysctl.Finding, chain string) sysctl.Finding {
	for _, legacy := range []struct{ program, file string }{
		{"iptables-legacy", "ip_tables_names"}, {"ip6tables-legacy", "ip6_tables_names"},
	} {
		tables, err := fs.ReadFile(s.modules.root, "proc/net/"+legacy.file)
		switch {
		case finding.State != sysctl.OK, errors.Is(err, fs.ErrNotExist): // the file exists only if the module is loaded
		case err != nil:
			finding.State = sysctl.Note
			finding.Detail = fmt.Sprintf("cannot check for %s rules: %v", legacy.program, err)
		case strings.Contains(string(tables), "filter"):
			finding.State = sysctl.Note
			finding.Detail = "this host has " + legacy.program + " rules, which Fairlead cannot read"
			finding.Remedy = fmt.Sprintf("run %s -S %s, and check whether the policy is DROP", legacy.program, chain)
		}
	}
	return finding
}

// checkForwardFirewalls looks for firewalls that drop forwarded packets. A packet must be accepted by every chain on a
// hook, so Fairlead's own table cannot override such a firewall.
func (s hostChecker) checkForwardFirewalls(ctx context.Context) []sysctl.Finding {
	finding := sysctl.Finding{
		What:  "forwarding firewalls",
		State: sysctl.OK,
		Why:   "the firewall must allow forwarded packets to and from the backends",
	}

	chains, err := s.findDropChains(ctx, "forward")
	if err != nil {
		finding.State = sysctl.Note
		finding.Detail = err.Error()
		return []sysctl.Finding{finding}
	}

	for _, d := range chains {
		if s.node.Isolated() && d.Names(isolated.HostLink) {
			continue
		}
		finding.Detail = d.String() + " drops all packets that no rule accepts"
		if s.node.Isolated() {
			finding.State = sysctl.NeedsYou
			rule := fmt.Sprintf("nft insert rule %s %s %s", d.Family, d.Table, d.Chain)
			finding.Remedy = fmt.Sprintf(
				"run %s iifname %q accept; %s oifname %q accept. Then add both rules to the firewall's permanent configuration",
				rule,
				isolated.HostLink,
				rule,
				isolated.HostLink,
			)
		} else {
			finding.State = sysctl.Note
			finding.Remedy = "allow established connections, and connections to and from the backend " +
				"subnets, in that chain"
		}
	}
	return []sysctl.Finding{s.noteLegacyRules(finding, "FORWARD")}
}

// checkFlowtables reports the nftables flowtables of other programs. IPVS does not record its destination NAT in
// conntrack, so a flowtable would apply only the source NAT, and break the connection. This is only a note, because
// most flowtables never handle IPVS connections.
func (s hostChecker) checkFlowtables() []sysctl.Finding {
	if s.lacksNFTables() {
		return nil
	}
	names, _ := firewall.Flowtables() // checkForwardFirewalls reports the error if rules cannot be read
	if len(names) == 0 {
		return nil
	}
	found := reason.Flowtable.For(strings.Join(names, ", "))
	return []sysctl.Finding{{
		What: "flowtables", State: sysctl.Note, Why: "IPVS must see all packets of a connection",
		Detail: found.Sentence(), Remedy: found.Remedy(),
	}}
}

// checkInputFirewall looks for firewalls on the input hook. They can drop client packets, because they run before IPVS.
func (s hostChecker) checkInputFirewall(ctx context.Context) sysctl.Finding {
	finding := sysctl.Finding{
		What:  "input firewalls",
		State: sysctl.OK,
		Why:   "the firewall must allow packets from clients to the VIPs",
	}
	chains, err := s.findDropChains(ctx, "input")
	if err != nil {
		finding.State = sysctl.Note
		finding.Detail = err.Error()
	} else if len(chains) > 0 {
		finding.State = sysctl.Note
		finding.Detail = chains[0].String() + " drops all packets that no rule accepts"
		finding.Remedy = chains[0].AcceptVIPs(s.exposedVIPs...)
	}
	return s.noteLegacyRules(finding, "INPUT")
}

// checkTunnels checks what the pods on this node need in order to see client IPs: the tunnel modules, and no eBPF host
// routing by Cilium.
func (s hostChecker) checkTunnels() sysctl.Finding {
	finding := sysctl.Finding{
		What:  "tunnels",
		State: sysctl.OK,
		Why:   "for the forwarding modes Transparent and Tunnel",
	}

	var missing []string
	for _, tunnel := range []struct{ device, module string }{
		{"tunl0", model.ModuleTunnel4}, {"ip6tnl0", model.ModuleTunnel6},
	} {
		state := s.modules.state(tunnel.module)
		if !exists("/sys/class/net/"+tunnel.device) && state != moduleActive && state != moduleLoadable {
			missing = append(missing, tunnel.module)
		}
	}

	if len(missing) > 0 {
		finding.State = sysctl.Note
		finding.Detail = "kernel modules are not loaded: " + strings.Join(missing, ", ")
		finding.Remedy = "if a VIP uses tunnels, run: modprobe -a " + strings.Join(missing, " ")
	}

	if HasCilium() {
		finding.State = sysctl.Note
		finding.Detail = "Cilium's eBPF host routing may make replies from pods bypass netfilter. " +
			"In that case connections are masqueraded, even in forwarding mode Transparent"
		finding.Remedy = "set bpf.hostLegacyRouting=true in Cilium's Helm values (not possible with netkit) and restart Cilium's agents, " +
			"or use forwarding mode Masquerade"
	}
	return finding
}

// checkKubeProxy checks whether kube-proxy has run in ipvs mode, by looking for its network interface.
func (s hostChecker) checkKubeProxy() sysctl.Finding {
	const device = model.KubeProxyDevice
	finding := sysctl.Finding{
		What:  "kube-proxy",
		State: sysctl.OK,
		Why:   "in ipvs mode kube-proxy deletes all IPVS services except its own",
	}
	if _, err := os.Stat("/sys/class/net/" + device); err == nil && !s.node.Isolated() {
		finding.State = sysctl.Note
		finding.Detail = "kube-proxy is running in ipvs mode, or has done so (interface " + device + " exists)"
		finding.Remedy = "add the address ranges of the VIPPools to ipvs.excludeCIDRs in kube-proxy's configuration, " +
			"or run the speakers with --placement=isolated. If you use forwarding mode ServiceProxy and some nodes do not run a speaker, " +
			"also set kube-proxy's ipvs.strictARP to true"
		if s.node.standalone() {
			finding.Remedy = "add the VIPs to ipvs.excludeCIDRs in kube-proxy's configuration"
		}
	}
	return finding
}

// checkNetworkPolicies checks that packets from IPVS to pods on this node can be sent through netfilter's forward hook,
// where network plugins enforce NetworkPolicies.
func (s hostChecker) checkNetworkPolicies(ctx context.Context) sysctl.Finding {
	finding := sysctl.Finding{
		What: "NetworkPolicies", State: sysctl.OK,
		Why: "network plugins such as Calico only enforce NetworkPolicies for packets that pass through netfilter's forward hook",
	}

	if s.node.Isolated() {
		// All packets pass the host's forward hook anyway, except those of kube-proxy's IPVS.
		if exists("/sys/class/net/"+model.KubeProxyDevice) && findCalico().IsPresent {
			finding.State = sysctl.Note
			finding.Detail = "with kube-proxy in ipvs mode, Calico does not enforce NetworkPolicies at IPv4 VIPs in forwarding mode ServiceProxy"
			finding.Remedy = reason.IsolatedServiceProxy
		}
		return finding
	}
	if s.table == nil {
		finding.State = sysctl.Note
		finding.Detail = "not checked, because this check needs nftables (see the \"nftables\" row)"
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

// A host with several subnets sends its replies to remote clients through its default route, unless a routing rule says
// otherwise. The checks in this file find the subnets for which replies would then leave through the wrong interface.

// checkNodeReturnPaths checks the return path of all subnets of a speaker's node, because the "check" command does not
// know which subnets have VIPs.
func checkNodeReturnPaths() sysctl.Finding {
	routes, err := findAsymmetricRoutes()
	return describeReturnPaths(routes, err,
		"add the router of %s to spec.gateways of the VIPPools in that subnet. If it is already set, or if no VIPPool is in that "+
			"subnet, ignore this note")
}

// checkFileReturnPaths checks the return path of the subnets in which lb.yaml has a VIP without a gateway.
func checkFileReturnPaths(find func() ([]netif.AsymmetricRoute, error), vips []*v1alpha1.VIP) sysctl.Finding {
	routes, err := find()
	routes = slices.DeleteFunc(routes, func(route netif.AsymmetricRoute) bool {
		return !slices.ContainsFunc(vips, func(vip *v1alpha1.VIP) bool { return repliesUseRoute(vip, route) })
	})
	return describeReturnPaths(routes, err, "in the configuration file, set the field \"gateway\" of these VIPs to the router of %s")
}

// repliesUseRoute reports whether replies from the VIP would take the given asymmetric route.
func repliesUseRoute(vip *v1alpha1.VIP, route netif.AsymmetricRoute) bool {
	addr, _ := netip.ParseAddr(vip.Spec.Address) // cannot fail: lb.yaml has been validated
	isOnInterface := slices.Contains(vip.Spec.Interfaces, route.Interface) && addr.Is4() == route.Network.Addr().Is4()
	return vip.Spec.Gateway == "" && (route.Network.Contains(addr) || isOnInterface)
}

// describeReturnPaths returns the "return paths" finding. remedy is a format string that takes the subnet.
func describeReturnPaths(routes []netif.AsymmetricRoute, err error, remedy string) sysctl.Finding {
	finding := sysctl.Finding{
		What:  "return paths",
		State: sysctl.OK,
		Why:   "replies to clients behind a router must leave through the interface that has the VIP",
	}

	if err != nil {
		finding.State = sysctl.Note
		finding.Detail = err.Error()
		return finding
	}

	var details []string
	for _, route := range routes {
		effect := "have no route for replies to remote clients"
		if route.Answers != "" {
			effect = "send replies to remote clients through " + route.Answers + ", which is a different interface, " +
				"and routers or hosts with rp_filter=1 drop such replies"
		}
		details = append(details, fmt.Sprintf("VIPs in %s on %s %s", route.Network, route.Interface, effect))
		finding.State = sysctl.Note
		finding.Remedy = fmt.Sprintf(remedy, route.Network)
	}
	finding.Detail = strings.Join(details, "; ")
	return finding
}

func findAsymmetricRoutes() ([]netif.AsymmetricRoute, error) {
	interfaces, err := netif.New(nil)
	if err != nil {
		return nil, err
	}
	defer interfaces.Close()
	return interfaces.AsymmetricRoutes()
}
