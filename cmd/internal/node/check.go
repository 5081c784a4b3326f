package node

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/fairlead/fairlead/pkg/host"
	"github.com/fairlead/fairlead/pkg/ipvs"
	"github.com/fairlead/fairlead/pkg/isolated"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/netif"
	"github.com/fairlead/fairlead/pkg/nft"
)

// Check prepares this node like a program that serves, and prints the findings. more adds findings
// of the program.
func Check(ctx context.Context, node *Node, more ...func(*Layers) host.Finding) error {
	return Report(os.Stdout, Findings(ctx, node, more...))
}

// Findings returns what Check prints.
func Findings(ctx context.Context, node *Node, more ...func(*Layers) host.Finding) []host.Finding {
	l := &Layers{node: node}
	defer l.Close()
	findings := l.require()
	if l.servers != nil {
		findings = append(append(findings, l.defaultScheduler()...), l.schedulers()...)
		findings = append(findings, idleTimeout(l.servers.RaiseIdleTimeout))
		findings = append(findings, buckets(bucketFile)...)
	}
	findings = append(findings, l.sysctls()...)
	findings = append(findings, l.neighbours(ctx)...)
	for _, find := range more {
		findings = append(findings, find(l))
	}
	return findings
}

// optional lists the schedulers for pools besides the default scheduler (ipvsadm(8)).
var optional = []string{
	"rr",
	"wrr",
	"lc",
	"wlc",
	"lblc",
	"lblcr",
	"dh",
	"sh",
	"sed",
	"nq",
	"fo",
	"ovf",
}

func (l *Layers) schedulers() []host.Finding {
	finding := host.Finding{
		What:  "IPVS schedulers",
		State: host.OK,
		Why:   "for pools with another scheduler than mh",
	}
	lacking, err := l.servers.Lacking(optional)
	if err != nil {
		finding.State, finding.Detail = host.NeedsYou, err.Error()
	} else if len(lacking) > 0 {
		finding.State, finding.Detail = host.Note, "the kernel has no "+strings.Join(lacking, ", ")
		finding.Remedy = "modprobe ip_vs_" + strings.Join(lacking, " ip_vs_") + ", if a pool needs it"
	}
	return []host.Finding{finding}
}

func idleTimeout(read func() (time.Duration, error)) host.Finding {
	finding := host.Finding{
		What:  "IPVS timeout",
		State: host.OK,
		Why:   "to keep idle TCP connections",
	}
	timeout, err := read()
	if err != nil {
		finding.State, finding.Detail = host.NeedsYou, err.Error()
	} else if timeout < ipvs.IdleTimeout {
		finding.State, finding.Detail = host.Note, fmt.Sprintf("another program set the timeout to %v", timeout)
		finding.Remedy = fmt.Sprintf("run ipvsadm --set %.0f 0 0, and raise the timeout in the program that lowered it "+
			"(kube-proxy: --ipvs-tcp-timeout)",
			ipvs.IdleTimeout.Seconds())
	}
	return finding
}

func (l *Layers) sysctls() []host.Finding {
	if !l.node.Isolated() {
		return l.sysctlsOf("", "").Check()
	}
	if l.space == nil {
		return nil // nothing to look at; that is a finding of its own
	}
	if err := l.open(); err != nil {
		return []host.Finding{{
			What: "link " + isolated.HostLink, State: host.NeedsYou, Detail: err.Error(),
			Why:    "to connect the datapath to the host",
			Remedy: "load module veth (modprobe veth), and rename any other interface called " + isolated.HostLink,
		}}
	}
	findings := l.outsideSysctls().Check()
	err := l.space.Do(func() error {
		for _, finding := range l.sysctlsOf(host.Inside, isolated.InsideLink).Check() {
			finding.What += " (inside)"
			findings = append(findings, finding)
		}
		return nil
	})
	if err != nil {
		findings = append(
			findings,
			host.Finding{
				What:   "sysctls (inside)",
				State:  host.NeedsYou,
				Detail: err.Error(),
				Why:    "to balance connections",
			},
		)
	}
	return findings
}

// neighbours checks other programs on this node.
func (l *Layers) neighbours(ctx context.Context) []host.Finding {
	findings := l.droppers(ctx)
	if !l.node.Isolated() {
		findings = append(findings, inputFirewall(ctx), tunnels())
	}
	if !l.node.standalone() {
		findings = append(append(findings, l.node.trials()...), l.policies(ctx))
	}
	return append(findings, returnPaths(), l.kubeProxy())
}

// droppers looks for firewalls that drop forwarded packets. All chains of a hook must accept a
// packet, so Fairlead's own table cannot override another chain.
func (l *Layers) droppers(ctx context.Context) []host.Finding {
	finding := host.Finding{
		What:  "forwarding firewalls",
		State: host.OK,
		Why:   "packets to and from backends must pass",
	}
	droppers, err := nft.Droppers(ctx, "forward")
	if err != nil {
		finding.State, finding.Detail = host.Note, err.Error()
		return []host.Finding{finding}
	}
	for _, d := range droppers {
		if l.node.Isolated() && d.Names(isolated.HostLink) {
			continue
		}
		finding.Detail = d.String() + " drops packets that no rule accepts"
		if l.node.Isolated() {
			finding.State = host.NeedsYou
			rule := fmt.Sprintf("nft insert rule %s %s %s", d.Family, d.Table, d.Chain)
			finding.Remedy = fmt.Sprintf(
				"run %s iifname %q accept; %s oifname %q accept, and add both rules to the firewall's configuration",
				rule,
				isolated.HostLink,
				rule,
				isolated.HostLink,
			)
		} else {
			finding.State, finding.Remedy = host.Note, "accept established connections, and connections to and from the backends' networks"
		}
	}
	if legacy, err := os.ReadFile("/proc/net/ip_tables_names"); err == nil &&
		strings.Contains(string(legacy), "filter") && finding.State == host.OK {
		finding.State, finding.Detail = host.Note, "this host has iptables-legacy rules, which Fairlead cannot read"
		finding.Remedy = "check whether iptables-legacy -S FORWARD begins with -P FORWARD DROP"
	}
	return []host.Finding{finding}
}

// returnPaths checks the routes to clients behind routers. A node with several networks answers
// through its default route unless a routing rule says otherwise.
func returnPaths() host.Finding {
	finding := host.Finding{
		What:  "return paths",
		State: host.OK,
		Why:   "answers to clients behind routers must leave through the interface of the VIP",
	}
	detours, err := findDetours()
	if err != nil {
		finding.State, finding.Detail = host.Note, err.Error()
	}
	for _, detour := range detours {
		finding.State = host.Note
		finding.Detail += fmt.Sprintf(
			"VIPs in %s on %s answer clients behind routers through %s, and routers or hosts with rp_filter=1 drop "+
				"such answers; ",
			detour.Network,
			detour.Interface,
			cmp.Or(detour.Answers, "no route"),
		)
		finding.Remedy = fmt.Sprintf(
			"give the network a default route of its own, also after a restart: "+
				"ip route add default via GATEWAY dev %s table 100; ip rule add from %s table 100",
			detour.Interface,
			detour.Network,
		)
	}
	finding.Detail = strings.TrimSuffix(finding.Detail, "; ")
	return finding
}

func findDetours() ([]netif.Detour, error) {
	interfaces, err := netif.New(nil)
	if err != nil {
		return nil, err
	}
	defer interfaces.Close()
	return interfaces.Detours()
}

// inputFirewall looks for firewalls in the input hook. Packets pass the firewalls before IPVS.
func inputFirewall(ctx context.Context) host.Finding {
	finding := host.Finding{
		What:  "input firewalls",
		State: host.OK,
		Why:   "packets from clients to VIPs must pass",
	}
	droppers, err := nft.Droppers(ctx, "input")
	if err != nil {
		finding.State, finding.Detail = host.Note, err.Error()
	} else if len(droppers) > 0 {
		finding.State = host.Note
		finding.Detail = droppers[0].String() + " drops packets that no rule accepts"
		finding.Remedy = droppers[0].AcceptVIPs()
	}
	return finding
}

// tunnels looks for what keeps pods of this node from seeing their clients.
func tunnels() host.Finding {
	finding := host.Finding{
		What:  "tunnels",
		State: host.OK,
		Why:   "for pools with forwarding Transparent or Tunnel",
	}
	var missing []string
	for _, tunnel := range []struct{ device, module string }{
		{"tunl0", "ipip"}, {"ip6tnl0", "ip6_tunnel"},
	} {
		if !exists("/sys/class/net/"+tunnel.device) && !exists("/sys/module/"+tunnel.module) &&
			!loadable(tunnel.module) {
			missing = append(missing, tunnel.module)
		}
	}
	if len(missing) > 0 {
		finding.State = host.Note
		finding.Detail = "kernel modules are not loaded: " + strings.Join(missing, ", ")
		finding.Remedy = "run modprobe -a " + strings.Join(missing, " ") + ", if a pool needs tunnels"
	}
	if HasCilium() {
		finding.State = host.Note
		finding.Detail = "Cilium may send answers of pods past netfilter (eBPF host routing). Connections are then " +
			"masqueraded in spite of forwarding Transparent"
		finding.Remedy = "set bpf.hostLegacyRouting=true in the values of Cilium, or use forwarding Masquerade"
	}
	return finding
}

// kubeProxy looks for the device of kube-proxy in ipvs mode.
func (l *Layers) kubeProxy() host.Finding {
	const device = model.ProxyDevice
	finding := host.Finding{
		What:  "kube-proxy",
		State: host.OK,
		Why:   "in ipvs mode kube-proxy deletes all IPVS services except its own",
	}
	if _, err := os.Stat("/sys/class/net/" + device); err == nil && !l.node.Isolated() {
		finding.State, finding.Detail = host.Note, "kube-proxy runs or ran in ipvs mode: interface "+device+" exists"
		finding.Remedy = "add the addresses of the pools to ipvs.excludeCIDRs in kube-proxy's configuration, or run " +
			"the speakers with --placement=isolated; for forwarding ServiceProxy, set ipvs.strictARP if any node has no speaker"
		if l.node.standalone() {
			finding.Remedy = "add the VIPs to ipvs.excludeCIDRs in kube-proxy's configuration"
		}
	}
	return finding
}
