package driver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
)

const (
	// cniPrograms is the directory of Debian's package containernetworking-plugins.
	cniPrograms = "/usr/lib/cni"
	// pluginReady is the address at which the plugin of a node answers when pods may start.
	pluginReady = "127.0.0.1:8471"
	// podMTU is what flannel gives pods: the MTU of the LAN, less the headers of VXLAN.
	podMTU = 1500 - 50
)

var plugins = []string{cluster.Flannel, cluster.K3s, cluster.Cilium, cluster.Calico}

// object is a JSON object.
type object = map[string]any

// hasPlugin reports whether a real plugin connects the pods. Otherwise the lab adds routes.
func (c Config) hasPlugin() bool { return c.Plugin != "" }

// hasFlannel reports whether the plugin is the program in e2e/plugin.
func (c Config) hasFlannel() bool { return c.Plugin == cluster.Flannel || c.Plugin == cluster.K3s }

// preparePlugin builds flannel and writes its configuration.
func (d *Driver) preparePlugin(ctx context.Context) (err error) {
	if !d.config.hasFlannel() {
		return nil
	}
	if d.config.Kernel == HostKernel {
		if err := loadBridgeFilter(ctx); err != nil {
			return err
		}
	}
	d.plugin, err = get(ctx, d.config.Root, "plugin", d.config.Progress)
	if err != nil {
		return err
	}
	text, err := json.Marshal(flannelConfig(d.config.Families))
	return errors.Join(err, os.WriteFile(d.netConf(), text, 0o644))
}

func (d *Driver) netConf() string { return d.dir.file("net-conf.json") }

// flannelConfig returns flannel's net-conf.json.
func flannelConfig(f topology.Families) object {
	config := object{"EnableIPv4": f.V4, "EnableIPv6": f.V6, "Backend": object{"Type": "vxlan"}}
	for _, pods := range f.ClusterCIDRs() {
		if pods.Addr().Is4() {
			config["Network"] = pods
		} else {
			config["IPv6Network"] = pods
		}
	}
	return config
}

// startPlugins starts the plugin on every node and waits until pods may start.
func (d *Driver) startPlugins(ctx context.Context) error {
	if !d.config.hasPlugin() {
		return nil
	}
	start := d.startFlannel
	switch d.config.Plugin {
	case cluster.Cilium:
		start = d.startCilium
	case cluster.Calico:
		start = d.startCalico
	}
	if err := start(ctx); err != nil {
		return fmt.Errorf("plugin: %w", err)
	}
	for _, n := range d.nodes {
		if err := d.awaitPlugin(ctx, n); err != nil {
			return fmt.Errorf("plugin: %w", err)
		}
	}
	d.progress("plugin ready: %s (%s)", d.config.Plugin, d.elapsed())
	return nil
}

func (d *Driver) startFlannel(context.Context) error {
	for _, n := range d.nodes {
		var err error
		n.plugin, err = d.nodeService(n, d.config.Plugin+"-"+n.name, machine.Command{
			Host: n.name, Env: append(d.env(), "NODE_NAME="+n.name), Argv: []string{
				d.placed(d.plugin), "--kubeconfig=" + d.plane.AdminKubeconfig(), "--ready=" + pluginReady,
				"--net-conf=" + d.netConf(), fmt.Sprintf("--policies=%t", d.config.Plugin == cluster.K3s),
				"--service-cidrs=" + topology.Join(d.config.Families.ServiceCIDRs()),
			},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *Driver) awaitPlugin(ctx context.Context, n *node) error {
	switch d.config.Plugin {
	case cluster.Cilium:
		return d.awaitCilium(ctx, n)
	case cluster.Calico:
		return d.awaitReady(ctx, n.plugin, calicoReady)
	}
	return d.awaitReady(ctx, n.plugin, "http://"+pluginReady)
}

// useRealFrames switches the offloads of a host's interface off. Otherwise a veth carries packets of
// any size, and hides a tunnel that is too narrow.
func (d *Driver) useRealFrames(ctx context.Context, host string) error {
	if !d.config.hasPlugin() {
		return nil
	}
	return d.do(ctx, host, nil, "ethtool", "-K", topology.Interface, "tx", "off", "tso", "off", "gso", "off")
}

// plugPod lets the CNI programs connect a pod. They find its network by the process of its server.
func (d *Driver) plugPod(ctx context.Context, p *pod) error {
	switch d.config.Plugin {
	case "":
		return nil
	case cluster.Cilium:
		return d.plugCiliumPod(ctx, p)
	case cluster.Calico:
		return d.plugCalicoPod(ctx, p)
	}
	config, err := json.Marshal(bridgeConfig(d.config.Families, p.node.index, p.Addresses))
	if err != nil {
		return err
	}
	_, pid, _ := p.service.status()
	// CNI programs write their errors to the standard output.
	return d.do(ctx, p.node.name, bytes.NewReader(config), "env", "CNI_COMMAND=ADD", "CNI_PATH="+cniPrograms,
		p.containerID(), fmt.Sprintf("CNI_NETNS=/proc/%d/ns/net", pid),
		"CNI_IFNAME="+topology.Interface, "sh", "-c", "exec $CNI_PATH/bridge >&2")
}

// containerID is unique in the cluster, because Calico stores a pod's addresses under it. Cilium uses its first five
// characters in the name of a device.
func (p *pod) containerID() string {
	return fmt.Sprintf("CNI_CONTAINERID=%05d-%s", p.number, p.node.name)
}

// bridgeConfig returns what flannel's CNI program passes to the programs bridge and host-local on
// node i. It also asks for the addresses of the lab's plan, so that a pod has them again after a boot.
func bridgeConfig(f topology.Families, i int, addresses []netip.Addr) object {
	var ranges [][]object
	var routes []object
	for k, subnet := range f.PodCIDRs(i) {
		ranges = append(ranges, []object{{"subnet": subnet}})
		routes = append(routes, object{"dst": f.ClusterCIDRs()[k]})
	}
	return object{
		"cniVersion": "0.3.1", "name": "cbr0", "type": "bridge", "mtu": podMTU,
		"hairpinMode": true, "isGateway": true, "isDefaultGateway": true,
		"ipam": object{"type": "host-local", "dataDir": "/run/cni", "ranges": ranges, "routes": routes},
		"args": object{"cni": object{"ips": addresses}},
	}
}
