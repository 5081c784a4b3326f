package driver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/e2e/lab/wire"
)

// cniPlugin is a CNI program that chooses the addresses of pods, and its configuration.
type cniPlugin struct{ program, config string }

// pluginHasIPAM reports whether the plugin chooses the addresses of pods. A pod may then have others after a boot.
func (c Config) pluginHasIPAM() bool { return c.hasCilium() || c.hasCalico() }

// callCNI runs a command of a CNI program for a pod, and returns its output.
func (d *Driver) callCNI(ctx context.Context, cni cniPlugin, p *pod, command string) (string, error) {
	_, pid, _ := p.service.status()
	var out strings.Builder
	err := d.doWith(ctx, p.node.name, wire.Stdio{In: strings.NewReader(cni.config), Out: &out}, []string{
		"env", "CNI_COMMAND=" + command, "CNI_PATH=" + filepath.Dir(cni.program), "CNI_IFNAME=" + topology.Interface, p.containerID(),
		fmt.Sprintf("CNI_NETNS=/proc/%d/ns/net", pid), fmt.Sprintf("CNI_ARGS=IgnoreUnknown=1;K8S_POD_NAMESPACE=%s;K8S_POD_NAME=%s", p.Namespace, p.Name),
		cni.program,
	})
	return out.String(), err
}

// plugWithIPAM lets a plugin connect a pod, and takes the addresses that it has chosen. The plugin reads the pod's labels
// from its Pod object. Like a kubelet, the lab tries again if an agent that still loads its programs does not answer in time.
func (d *Driver) plugWithIPAM(ctx context.Context, cni cniPlugin, p *pod) error {
	const attempts = 4
	out, err := d.callCNI(ctx, cni, p, "ADD")
	for attempt := 1; err != nil && attempt < attempts; attempt++ {
		_, _ = d.callCNI(ctx, cni, p, "DEL") // the next attempt reports what is wrong
		out, err = d.callCNI(ctx, cni, p, "ADD")
	}

	var result struct {
		IPs []struct{ Address netip.Prefix }
	}
	if err := errors.Join(err, json.Unmarshal([]byte(out), &result)); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}

	p.Addresses, p.plugged = nil, true
	for _, ip := range result.IPs {
		p.Addresses = append(p.Addresses, ip.Address.Addr())
	}
	slices.SortFunc(p.Addresses, netip.Addr.Compare)
	return nil
}
