package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/isolated"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/plan/vipinfo"
)

// hostChecker implements the "check" command. It changes nothing, and avoids all requests that could make the kernel
// load a module: loading can deadlock the node (see ipvs.DeadlockingSchedulers), and the module would stay loaded.
type hostChecker struct {
	*Layers // opens only the kernel subsystems that are already loaded
	modules *modules
	// exposedVIPs are the VIPs of fairlead-lb whose ports are all open.
	exposedVIPs []netip.Addr
}

// Check checks a speaker's node and prints the findings. Each function in more adds one further finding.
func Check(ctx context.Context, node *Node, more ...func(*Layers) sysctl.Finding) error {
	return Report(os.Stdout, Findings(ctx, node, more...))
}

// Findings returns what Check prints.
func Findings(ctx context.Context, node *Node, more ...func(*Layers) sysctl.Finding) []sysctl.Finding {
	s := hostChecker{Layers: &Layers{node: node}, modules: hostModules()}
	defer s.Close()
	findings := s.inspectRequirements()
	findings = slices.Concat(findings, s.checkPoolSchedulers(), s.checkHandoverModules())
	findings = slices.Concat(findings, s.checkSettings(), s.checkOtherPrograms(ctx, checkNodeReturnPaths()))
	for _, find := range more {
		findings = append(findings, find(s.Layers))
	}
	return findings
}

// File is what Survey needs to know about the configuration file of fairlead-lb.
type File struct {
	VIPs       []*v1alpha1.VIP
	Needs      model.Needs
	Schedulers []string
	// DSRPackets holds an example client SYN for each frontend that may use direct server return (DSR), to test against
	// the firewall rules.
	DSRPackets []firewall.Packet
	// ClientPackets holds a client's first packet for each frontend.
	ClientPackets []firewall.Packet
}

// Survey checks a host that runs fairlead-lb, and returns the findings.
func Survey(ctx context.Context, node *Node, file File) []sysctl.Finding {
	s := hostChecker{Layers: &Layers{node: node, standaloneNeeds: file.Needs}, modules: hostModules(), exposedVIPs: exposedAddresses(file.VIPs)}
	defer s.Close()

	findings := s.inspectRequirements()
	routing := s.neededSysctls().SurveyRouting()
	paths := checkFileReturnPaths(findAsymmetricRoutes, file.VIPs)
	if !file.Needs.IPVS {
		return slices.Concat(findings, routing, []sysctl.Finding{s.checkInputFirewall(ctx), paths}, s.checkClientPorts(file))
	}

	findings = slices.Concat(findings, s.checkFileSchedulers(file.Schedulers), s.checkSettings(), routing, s.checkOtherPrograms(ctx, paths))
	return append(findings, s.checkClientPorts(file)...)
}

func exposedAddresses(vips []*v1alpha1.VIP) (addresses []netip.Addr) {
	for _, vip := range vips {
		if vipinfo.HasAllPortsOpen(vip) {
			addresses = append(addresses, netip.MustParseAddr(vip.Spec.Address))
		}
	}
	return addresses
}

// checkClientPorts finds the ports that this host's firewall closes for all clients.
func (s hostChecker) checkClientPorts(file File) (findings []sysctl.Finding) {
	if s.lacksNFTables() {
		return nil
	}

	for _, closed := range s.ClosedPorts(file.ClientPackets) {
		findings = append(findings, sysctl.Finding{
			What: "VIP " + closed.VIP.String(), State: sysctl.NeedsYou, Why: "clients must reach its ports", Detail: closed.Sentence(), Remedy: closed.Remedy(),
		})
	}
	return append(findings, s.CheckDSRFirewall(file.DSRPackets)...)
}

// Report prints the findings as a table. It returns an error if an administrator has to fix any of them.
func Report(w io.Writer, findings []sysctl.Finding) error {
	fmt.Fprint(w, sysctl.Render(findings))
	if missing := sysctl.Missing(findings); len(missing) > 0 {
		return fmt.Errorf("%d of %d items need your action. See the remedies in the table above", len(missing), len(findings))
	}
	return nil
}

// inspectRequirements returns the same findings as Layers.checkRequirements, but does not load modules or create the
// network namespace.
func (s hostChecker) inspectRequirements() []sysctl.Finding {
	checks := s.checks()
	checks.Namespace = s.findNamespace
	checks.IPVS = s.findIPVS

	// Test whether the kernel accepts the nftables rules only if the test cannot load a module. It cannot if a running
	// program has already loaded the modules. A running speaker always has, but a running fairlead-lb may use a
	// configuration that needs fewer of them.
	tried := !s.modules.mayLoad(s.nftModules()...) || (s.node.isLocked() && s.hasLoadedRules())
	if !tried {
		checks.NFTables = nil
	}

	findings := s.runChecks(checks, s.modules)
	for i := range findings {
		switch finding := &findings[i]; {
		case finding.State != sysctl.OK:
		case finding.What == itemNamespace && s.namespace == nil:
			finding.State = sysctl.AtStart
			finding.Detail = "the isolated network namespace does not exist yet. " +
				"The command \"fairlead-speaker prepare\" creates it"
		case finding.What == itemIPVS && s.ipvs == nil:
			finding.State = sysctl.AtStart
			finding.Detail = "the module ip_vs is not loaded yet"
		case finding.What == itemNFTables:
			s.addNFTModuleState(finding, tried)
		}
	}
	return slices.Concat(findings, []sysctl.Finding{checkKernelVersion(s.modules.release), s.checkDeviceModules()}, s.checkOptionalModules())
}

func (s hostChecker) hasLoadedRules() bool {
	return !s.node.standalone() || !s.standaloneNeeds.Conntrack || s.modules.state("nf_conntrack") == moduleActive
}

func (s hostChecker) findNamespace() (made bool, err error) {
	found, err := isolated.Exists(s.node.namespacePath())
	if found {
		s.namespace, err = isolated.Open(s.node.namespacePath())
	}
	return false, err
}

func (s hostChecker) findIPVS() error {
	if !ipvs.Loaded() {
		if s.modules.state("ip_vs") == moduleLoadable {
			return nil
		}
		s.noIPVS = !s.node.standalone()
		return ipvs.ErrNoIPVS
	}

	var config ipvs.Config
	if s.namespace != nil {
		config.Namespace = s.namespace.Path()
	}
	servers := ipvs.Unchecked(config)
	if _, err := servers.PredictIdleTimeout(); err != nil {
		servers.Close()
		return err
	}
	s.ipvs = servers
	return nil
}

// addNFTModuleState updates an OK "nftables" finding with the state of the nftables modules. tried is true if the
// kernel has accepted Fairlead's basic rules in a test.
func (s hostChecker) addNFTModuleState(finding *sysctl.Finding, tried bool) {
	missing, unknown := s.modules.filterByState(s.nftModules(), moduleMissing), s.modules.filterByState(s.nftModules(), moduleUnknown)
	switch {
	case len(missing) > 0:
		finding.State = sysctl.NeedsYou
		finding.Detail = describeMissing(missing)
		finding.Remedy = modprobeRemedy(missing)
		if tried {
			finding.State = sysctl.Note
		}
	case tried:
	case len(unknown) > 0:
		finding.State = sysctl.Note
		finding.Detail = describeNotLoaded(unknown)
		finding.Remedy = modprobeRemedy(unknown)
	default:
		finding.State = sysctl.AtStart
		finding.Detail = "kernel modules are not loaded yet: " + strings.Join(s.modules.filterByState(s.nftModules(), moduleLoadable), ", ")
	}
}

// explainByMissingModules adds to a finding the missing modules that may explain why the kernel rejected the nftables
// rules.
func explainByMissingModules(finding *sysctl.Finding, refusal error, m *modules, names []string) {
	if refusal == nil || errors.Is(refusal, unix.EPERM) {
		return
	}
	missing, unknown := m.filterByState(names, moduleMissing), m.filterByState(names, moduleUnknown)
	switch {
	case len(missing) > 0:
		finding.Detail = describeMissing(missing) + " (" + finding.Detail + ")"
		finding.Remedy = modprobeRemedy(missing)
	case len(unknown) > 0 && m.canLoad:
		finding.Detail = describeNotLoaded(unknown) + " (" + finding.Detail + ")"
		finding.Remedy = modprobeRemedy(unknown)
	}
}

func describeMissing(modules []string) string {
	return "missing kernel modules: " + strings.Join(modules, ", ")
}

func describeNotLoaded(modules []string) string {
	return "kernel modules are not loaded (they may be built in): " + strings.Join(modules, ", ")
}

// The oldest supported Linux version. Older kernels cannot rewrite the port of an SCTP packet, and therefore reject
// Fairlead's basic nftables rules.
const oldestMajor, oldestMinor = 5, 10

func checkKernelVersion(release string) sysctl.Finding {
	finding := sysctl.Finding{
		What: "Linux", State: sysctl.OK, Why: fmt.Sprintf("Fairlead's nftables rules need Linux %d.%d or "+
			"newer", oldestMajor, oldestMinor),
	}
	var major, minor int
	if _, err := fmt.Sscanf(release, "%d.%d", &major, &minor); err != nil {
		finding.State = sysctl.Note
		finding.Detail = fmt.Sprintf("not checked, because the kernel version %q is not recognized", release)
	} else if slices.Compare([]int{major, minor}, []int{oldestMajor, oldestMinor}) < 0 {
		finding.State = sysctl.Note
		finding.Detail = "the kernel version is " + release
		finding.Remedy = "upgrade the kernel. If the \"nftables\" row shows ok, your distribution has backported what Fairlead needs and you " +
			"can ignore this note"
	}
	return finding
}

// checkDeviceModules checks for the modules dummy, sit and veth, which only some features need.
func (s hostChecker) checkDeviceModules() sysctl.Finding {
	finding := sysctl.Finding{
		What: "devices", State: sysctl.OK,
		Why: "the module dummy is needed for BGP and for the forwarding modes Direct and Tunnel, sit for IPv6-in-IPv4 tunnels, " +
			"and veth for NetworkPolicies and --placement=isolated",
	}

	names := model.ModuleNames(model.DummyModules, model.SITModules, model.VethModules)
	if s.node.standalone() {
		names = model.DummyModules.Names
		finding.Why = "module dummy is needed for BGP, and for the forwarding modes Direct and Tunnel " +
			"if the load balancer hosts are also backends"
	}

	missing, unknown := s.modules.filterByState(names, moduleMissing), s.modules.filterByState(names, moduleUnknown)
	switch {
	case len(missing) > 0:
		finding.State = sysctl.Note
		finding.Detail = describeMissing(missing)
		finding.Remedy = modprobeRemedy(missing)
		if s.node.Isolated() && slices.Contains(missing, "veth") {
			finding.State = sysctl.NeedsYou
		}
	case len(unknown) > 0:
		finding.State = sysctl.Note
		finding.Detail = describeNotLoaded(unknown)
		if s.modules.canLoad {
			finding.Detail += ". The kernel loads them on demand if they are installed"
		}
	}
	return finding
}

// checkHandoverModules checks for the modules with which an old holder finishes its connections after a planned move.
func (s hostChecker) checkHandoverModules() []sysctl.Finding {
	if !s.hasIPVS() || s.node.Isolated() {
		return nil
	}
	finding := sysctl.Finding{What: "planned moves", State: sysctl.Note, Why: "to keep connections open when a VIP moves"}
	switch missing, unknown := s.missingModules(model.HandoverModules.Names); {
	case len(missing) > 0:
		finding.Detail = describeMissing(missing)
		finding.Remedy = modprobeRemedy(missing)
	case len(unknown) > 0:
		finding.Detail = describeNotLoaded(unknown)
		finding.Remedy = modprobeRemedy(unknown)
	default:
		finding.State = sysctl.OK
	}
	return []sysctl.Finding{finding}
}

// checkOptionalModules returns a note if a module is known to be missing that no client of a VIP depends on.
func (s hostChecker) checkOptionalModules() []sysctl.Finding {
	missing := s.modules.filterByState(model.ModuleNames(model.SocketModules, model.TraceModules), moduleMissing)
	if len(missing) == 0 {
		return nil
	}
	return []sysctl.Finding{{
		What: "optional modules", State: sysctl.Note, Why: "to trace packets, and to close this host's own connections to a VIP that has moved",
		Detail: describeMissing(missing), Remedy: modprobeRemedy(missing),
	}}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
