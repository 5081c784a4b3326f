package driver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/agent"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

const (
	// ciliumCompiler compiles the agents' programs.
	ciliumCompiler = "clang-19"
	// ciliumTimeout limits the start of an agent, which takes minutes in an emulated guest.
	ciliumTimeout = 20 * time.Minute
)

func (c Config) hasCilium() bool { return c.Plugin == cluster.Cilium }

func (c Config) ciliumConfigFile() string {
	return filepath.Join(c.Cilium, "config", c.CiliumSetup+".yaml")
}

// validateCilium checks that the user has supplied the files of Cilium.
func (c Config) validateCilium() error {
	if !c.hasCilium() {
		return nil
	}
	for _, name := range []string{"cilium-agent", "cilium-dbg", "cilium-cni", "bpf", "crds", "config/" + c.CiliumSetup + ".yaml"} {
		if !exists(filepath.Join(c.Cilium, name)) {
			return fmt.Errorf("--cilium %q has no %s: see the section \"Cilium\" in e2e/README.md", c.Cilium, name)
		}
	}
	return nil
}

func (d *Driver) ciliumScript() string {
	return filepath.Join(d.config.Root, "e2e/cilium/node.sh")
}

// ciliumGroup returns the cgroup of a node, or of all nodes if the name is empty.
func (d *Driver) ciliumGroup(node string) string { return filepath.Join(d.dir.prefix()+"cilium", node) }

// inNodeGroup makes a command join the cgroup of its host's node, if there is one. Cilium's socket LB acts only there.
func inNodeGroup(command machine.Command) machine.Command {
	const script = `procs=/run/cilium/cgroupv2/cgroup.procs; [ ! -e $procs ] || echo $$ >$procs; exec "$@"`
	command.Argv = append([]string{"/bin/sh", "-c", script, "-"}, command.Argv...)
	return command
}

// ciliumConfig returns the ConfigMap of the setup, without the parts that need a kubelet or other programs.
func (d *Driver) ciliumConfig() (*corev1.ConfigMap, error) {
	var config corev1.ConfigMap
	text, err := os.ReadFile(d.config.ciliumConfigFile())
	if err := errors.Join(err, yaml.Unmarshal(text, &config)); err != nil {
		return nil, fmt.Errorf("read %s: %w", d.config.ciliumConfigFile(), err)
	}
	if ipam := config.Data["ipam"]; ipam != "kubernetes" {
		return nil, fmt.Errorf("%s has ipam %q, which needs an operator or a cloud: set ipam.mode=kubernetes", d.config.ciliumConfigFile(), ipam)
	}

	maps.Copy(config.Data, map[string]string{
		"enable-l7-proxy": "false", "enable-hubble": "false", "enable-endpoint-health-checking": "false", "enable-gops": "false",
		"procfs": "/proc", "write-cni-conf-when-ready": "/run/cilium/net.d/05-cilium.conflist",
		"enable-ipv4": strconv.FormatBool(d.config.Families.V4), "enable-ipv6": strconv.FormatBool(d.config.Families.V6),
	})
	for _, pods := range d.config.Families.ClusterCIDRs() {
		if pods.Addr().Is6() && config.Data["routing-mode"] == "native" {
			config.Data["ipv6-native-routing-cidr"] = pods.String()
		}
	}
	return &config, nil
}

// prepareCilium copies the agent's sources, and starts the compiler.
func (d *Driver) prepareCilium(ctx context.Context) error {
	const script = `mkdir "$2"; cp -r "$1/bpf" "$2"; install "$0/e2e/cilium/clang.sh" "$2/clang"`
	if err := d.do(ctx, topology.ControlPlane, nil, "sh", "-ec", script, d.config.Root, d.config.Cilium, d.dir.file("cilium")); err != nil {
		return err
	}
	_, err := d.service("clang", machine.Command{Host: topology.ControlPlane, Argv: []string{d.dir.file("cilium/clang"), "serve", ciliumCompiler}})
	return err
}

// startCilium installs Cilium's objects, and starts an agent on every node. Like the agents of the chart, each
// reads the ConfigMap once, at its start.
func (d *Driver) startCilium(ctx context.Context) error {
	config, err := d.ciliumConfig()
	if err != nil {
		return err
	}
	if _, err := d.kube.CoreV1().ConfigMaps(metav1.NamespaceSystem).Create(ctx, config, metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("create ConfigMap %s: %w", config.Name, err)
	}
	const install = `kubectl create -f "$0/crds"; kubectl wait --for=condition=established crd/ciliumnodes.cilium.io`
	if err := errors.Join(d.prepareCilium(ctx), d.do(ctx, topology.ControlPlane, nil, "sh", "-ec", install, d.config.Cilium)); err != nil {
		return err
	}

	for _, n := range d.nodes {
		if err := d.writeCiliumConfig(ctx, n); err != nil {
			return err
		}
		n.plugin, err = d.nodeService(n, "cilium-"+n.name, machine.Command{
			Host: n.name,
			Env:  []string{"PATH=" + d.dir.file("cilium") + ":" + agent.Path, "HOME=/run/cilium", "K8S_NODE_NAME=" + n.name, "GOGC=400"},
			Argv: []string{
				d.ciliumScript(), "agent", d.placed(filepath.Join(d.config.Cilium, "cilium-agent")), "--config-dir=" + d.ciliumConfigDir(n),
				"--lib-dir=" + d.dir.file("cilium"), "--k8s-namespace=kube-system", "--k8s-kubeconfig-path=" + d.plane.AdminKubeconfig(),
			},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *Driver) ciliumConfigDir(n *node) string { return d.dir.file("cilium/config-" + n.name) }

// writeCiliumConfig gives a node's next agent the current keys of the ConfigMap.
func (d *Driver) writeCiliumConfig(ctx context.Context, n *node) error {
	config, err := d.kube.CoreV1().ConfigMaps(metav1.NamespaceSystem).Get(ctx, "cilium-config", metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("read the ConfigMap of Cilium: %w", err)
	}
	err = errors.Join(os.RemoveAll(d.ciliumConfigDir(n)), os.Mkdir(d.ciliumConfigDir(n), 0o755))
	for key, value := range config.Data {
		err = errors.Join(err, os.WriteFile(filepath.Join(d.ciliumConfigDir(n), key), []byte(value), 0o644))
	}
	return err
}

// awaitCilium waits until the agent has written its file for CNI, as a kubelet would.
func (d *Driver) awaitCilium(ctx context.Context, n *node) error {
	ctx, cancel := context.WithTimeout(ctx, ciliumTimeout)
	defer cancel()
	const wait = "until [ -e /run/cilium/net.d/05-cilium.conflist ] && [ -e /sys/fs/bpf/cilium/devices/cilium_host/links/cil_from_host ]; do sleep 1; done"
	if err := d.do(ctx, n.name, nil, "sh", "-c", wait); err != nil {
		return fmt.Errorf("%s is not ready (log: %s): %w", n.plugin.name, n.plugin.log, err)
	}
	return nil
}

// restartCilium replaces a node's agent, which then has the current ConfigMap.
func (d *Driver) restartCilium(ctx context.Context, n *node) error {
	if !d.config.hasCilium() {
		return fmt.Errorf("node %s has no Cilium: this lab runs without --plugin cilium", n.name)
	}
	err := errors.Join(n.plugin.terminate(), d.writeCiliumConfig(ctx, n), d.do(ctx, n.name, nil, "rm", "-f", "/run/cilium/net.d/05-cilium.conflist"))
	return errors.Join(err, n.plugin.run(), d.awaitCilium(ctx, n))
}

// plugCiliumPod lets Cilium connect a pod.
func (d *Driver) plugCiliumPod(ctx context.Context, p *pod) error {
	const config = `{"cniVersion": "1.0.0", "name": "cilium", "type": "cilium-cni"}`
	return d.plugWithIPAM(ctx, cniPlugin{program: d.placed(filepath.Join(d.config.Cilium, "cilium-cni")), config: config}, p)
}

// removeCiliumGroups removes the cgroups of the nodes from the machine. Those of a guest end with it.
func (d *Driver) removeCiliumGroups() {
	if !d.config.hasCilium() || d.config.Kernel != HostKernel {
		return
	}
	// The mount namespace keeps the script's mounts off the machine.
	const script = `mount -t tmpfs tmpfs /run; exec "$@"`
	err := d.do(context.Background(), topology.ControlPlane, nil,
		"unshare", "--mount", "sh", "-ec", script, "-", d.ciliumScript(), "remove", d.ciliumGroup(""))
	if err != nil {
		d.progress("cannot remove the cgroup %s: %v", d.ciliumGroup(""), err)
	}
}
