package driver

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/agent"
	"github.com/fairlead/fairlead/e2e/lab/control"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

// calicoReady is the URL at which Felix answers when it has programmed the node.
const calicoReady = "http://127.0.0.1:9099/readiness"

// calicoSetup is a way to install Calico.
type calicoSetup struct {
	// ipip and vxlan are the modes of the IPv4 pool.
	ipip, vxlan string
	ebpf        bool
}

var calicoSetups = map[string]calicoSetup{
	"ipip":        {ipip: "Always", vxlan: "Never"},
	"crosssubnet": {ipip: "Never", vxlan: "CrossSubnet"},
	"vxlan":       {ipip: "Never", vxlan: "Always"},
	"ebpf":        {ipip: "Never", vxlan: "CrossSubnet", ebpf: true},
}

// calicoSettings are the variables of calico-node in all setups.
var calicoSettings = []string{
	// Those of Calico's manifest.
	"DATASTORE_TYPE=kubernetes", "CALICO_NETWORKING_BACKEND=bird", "CLUSTER_TYPE=k8s,bgp", "IP=autodetect",
	"CALICO_DISABLE_FILE_LOGGING=true", "FELIX_DEFAULTENDPOINTTOHOSTACTION=ACCEPT", "FELIX_HEALTHENABLED=true",
	// Those that replace files of the image.
	"FELIX_DATASTORETYPE=kubernetes", "FELIX_HEALTHHOST=127.0.0.1", "FELIX_IPTABLESBACKEND=nft", "FELIX_LOGFILEPATH=none", "FELIX_LOGSEVERITYSYS=none",
	// Felix must not contact any host outside the lab.
	"FELIX_USAGEREPORTINGENABLED=false", "FELIX_AWSSRCDSTCHECK=DoNothing", "FELIX_METADATAADDR=none",
	// All nodes share the machine's kernel and its cgroups.
	"FELIX_BPFCONNECTTIMELOADBALANCING=Disabled", "FELIX_DebugSkipCTLBCleanup=true", "FELIX_BPFDISABLEUNPRIVILEGED=false",
	"FELIX_BPFJITHARDENING=Strict", "FELIX_XDPENABLED=false",
	// These save memory and processor time.
	"FELIX_BPFMAPSIZECONNTRACK=32768", "FELIX_BPFMAPSIZECONNTRACKCLEANUPQUEUE=4096", "FELIX_BPFMAPSIZEIPSETS=8192", "FELIX_BPFMAPSIZEROUTE=4096",
	"FELIX_BPFMAPSIZENATFRONTEND=4096", "FELIX_BPFMAPSIZENATBACKEND=4096", "FELIX_BPFMAPSIZENATAFFINITY=1024",
	"FELIX_LOGSEVERITYSCREEN=warning", "GOGC=400",
}

func (c Config) hasCalico() bool { return c.Plugin == cluster.Calico }

func (c Config) hasCalicoEBPF() bool { return c.hasCalico() && calicoSetups[c.CalicoSetup].ebpf }

// validateCalico checks the setup, and that the user has supplied its files.
func (c Config) validateCalico() error {
	if !c.hasCalico() {
		return nil
	}
	setup, ok := calicoSetups[c.CalicoSetup]
	switch {
	case !ok:
		return fmt.Errorf("--calico-setup %q: want one of %s", c.CalicoSetup, strings.Join(slices.Sorted(maps.Keys(calicoSetups)), ", "))
	case !c.Families.V4:
		return errors.New("--plugin calico needs IPv4 in this lab: use --families ipv4 or dual")
	}

	files := []string{"calico", "calico-ipam", "crds.yaml"}
	if setup.ebpf {
		files = append(files, "bpftool", "bpf")
	}
	for _, name := range files {
		if !exists(filepath.Join(c.Calico, name)) {
			return fmt.Errorf("--calico %q has no %s: see the section \"Calico\" in e2e/README.md", c.Calico, name)
		}
	}
	return nil
}

func (d *Driver) calicoScript() string { return filepath.Join(d.config.Root, "e2e/calico/node.sh") }

func (d *Driver) calicoProgram() string { return d.placed(filepath.Join(d.config.Calico, "calico")) }

// calicoEnv returns the environment of calico-node on node i.
func (d *Driver) calicoEnv(i int) []string {
	setup, name := calicoSetups[d.config.CalicoSetup], topology.Node(i)
	// Felix would follow kube-proxy by itself, but only if kube-proxy starts first.
	nftables := "Disabled"
	if d.config.Proxy.Of(i) == "nftables" {
		nftables = "Enabled"
	}
	pods := d.config.Families.ClusterCIDRs()
	env := slices.Concat(calicoSettings, []string{
		"PATH=" + strings.Join([]string{filepath.Dir(d.calicoProgram()), d.config.Calico, agent.Path}, ":"),
		"KUBECONFIG=" + d.plane.AdminKubeconfig(), "NODENAME=" + name, "FELIX_FELIXHOSTNAME=" + name,
		"CALICO_IPV4POOL_CIDR=" + pods[0].String(), "CALICO_IPV4POOL_IPIP=" + setup.ipip, "CALICO_IPV4POOL_VXLAN=" + setup.vxlan,
		"FELIX_NFTABLESMODE=" + nftables, fmt.Sprint("FELIX_BPFENABLED=", setup.ebpf), fmt.Sprint("FELIX_IPV6SUPPORT=", d.config.Families.V6),
	})
	if !d.config.Families.V6 {
		return env
	}

	vxlan := setup.vxlan
	if vxlan == "Never" { // Calico has no IPIP for IPv6
		vxlan = "Always"
	}
	return append(env, "IP6=autodetect", "CALICO_IPV6POOL_CIDR="+pods[1].String(), "CALICO_IPV6POOL_VXLAN="+vxlan, "CALICO_IPV6POOL_NAT_OUTGOING=true")
}

// doAsCalico runs a command on node i, in the environment of calico-node.
func (d *Driver) doAsCalico(ctx context.Context, i int, argv ...string) error {
	return d.do(ctx, topology.Node(i), nil, slices.Concat([]string{"env"}, d.calicoEnv(i), argv)...)
}

// startCalico installs Calico's CRDs, and starts calico-node on every node.
func (d *Driver) startCalico(ctx context.Context) error {
	const install = `kubectl create -f "$0/crds.yaml" -o name | grep ^customresourcedefinition | xargs kubectl wait --for=condition=established --timeout=3m`
	if err := d.do(ctx, topology.ControlPlane, nil, "bash", "-o", "pipefail", "-c", install, d.config.Calico); err != nil {
		return err
	}
	for _, n := range d.nodes {
		err := d.reportBoot(ctx, n)
		if err != nil {
			return err
		}
		n.plugin, err = d.nodeService(n, "calico-"+n.name, machine.Command{Host: n.name, Env: d.calicoEnv(n.index), Argv: []string{d.calicoScript(), "run"}})
		if err != nil {
			return err
		}
	}
	return nil
}

// reportBoot gives a Node a new boot ID, as its kubelet does before it starts pods.
func (d *Driver) reportBoot(ctx context.Context, n *node) error {
	patch := fmt.Appendf(nil, `{"status": {"nodeInfo": {"bootID": %q}}}`, rand.Text())
	if _, err := d.kube.CoreV1().Nodes().PatchStatus(ctx, n.name, patch); err != nil {
		return fmt.Errorf("write the boot ID of Node %s: %w", n.name, err)
	}
	return nil
}

// startBeforeSpeaker starts kube-proxy and Calico on a node that boots, in the order of an installation. There the speaker needs the
// Service kubernetes, and so does calico-node unless it replaces kube-proxy. In the lab, both connect to the API server directly.
func (d *Driver) startBeforeSpeaker(ctx context.Context, n *node) error {
	if !d.config.hasCalico() {
		return nil
	}
	if err := d.reportBoot(ctx, n); err != nil {
		return err
	}

	i := slices.IndexFunc(n.services, func(s *service) bool { return s.name == proxyOf(n.name) })
	if i < 0 {
		return errors.Join(n.plugin.run(), d.awaitPlugin(ctx, n))
	}
	return errors.Join(n.services[i].run(), d.awaitKubernetesService(ctx, n), n.plugin.run())
}

// awaitKubernetesService waits until a node reaches the API server at its cluster IP. kube-proxy's /healthz cannot tell that,
// because it succeeds before the first sync.
func (d *Driver) awaitKubernetesService(ctx context.Context, n *node) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	const wait = `until curl -gsk --noproxy '*' --connect-timeout 1 -o /dev/null "https://$0/healthz"; do sleep 0.2; done`
	address := netip.AddrPortFrom(d.config.Families.KubernetesService(), control.ServicePort)
	if err := d.do(ctx, n.name, nil, "sh", "-c", wait, address.String()); err != nil {
		return fmt.Errorf("node %s does not reach the Service kubernetes at %s: %w", n.name, address, err)
	}
	return nil
}

// restartCalico replaces calico-node as a rollout does. Its hook marks the node's network as unavailable, and its next
// start detects the node's addresses again.
func (d *Driver) restartCalico(ctx context.Context, n *node) error {
	if !d.config.hasCalico() {
		return fmt.Errorf("node %s has no Calico: this lab runs without --plugin calico", n.name)
	}
	err := d.doAsCalico(ctx, n.index, "calico", "component", "node", "shutdown")
	err = errors.Join(err, n.plugin.terminate(), d.do(ctx, n.name, nil, "rm", "-f", "/run/calico/started"))
	return errors.Join(err, n.plugin.run(), d.awaitPlugin(ctx, n))
}

// plugCalicoPod lets Calico connect a pod.
func (d *Driver) plugCalicoPod(ctx context.Context, p *pod) error {
	config, err := json.Marshal(object{
		"cniVersion": "1.0.0", "name": "k8s-pod-network", "type": "calico", "log_level": "warning",
		"datastore_type": "kubernetes", "nodename": p.node.name,
		"ipam":       object{"type": "calico-ipam", "assign_ipv4": "true", "assign_ipv6": fmt.Sprint(d.config.Families.V6)},
		"policy":     object{"type": "k8s"},
		"kubernetes": object{"kubeconfig": d.plane.AdminKubeconfig()},
	})
	if err != nil {
		return err
	}
	cni := cniPlugin{program: d.calicoProgram(), config: string(config)}
	if p.plugged { // like a kubelet after a boot, which releases the addresses of the old sandbox
		if out, err := d.callCNI(ctx, cni, p, "DEL"); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
	}
	return d.plugWithIPAM(ctx, cni, p)
}
