package setup

import (
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"slices"

	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/kube"
)

// CheckAPIServer finds speakers that reach the API server by a VIP of their own. After all speakers
// stop at once, no node has the VIP, and no speaker can learn that it should hold the VIP.
func (l *Layers) CheckAPIServer(ctx context.Context, client kube.ClientConfig) sysctl.Finding {
	finding := sysctl.Finding{What: "API server", State: sysctl.OK, Why: "speakers must be able to reach the API server without using a VIP"}
	config, err := client.RESTConfig()
	if err != nil {
		if client.Kubeconfig != "" { // otherwise the node may not have joined a cluster yet
			finding.State, finding.Detail = sysctl.Note, err.Error()
		}
		return finding
	}
	server, err := url.Parse(config.Host)
	if err != nil {
		return finding
	}
	addr, err := netip.ParseAddr(server.Hostname())
	if err != nil {
		return finding
	}
	vips, err := l.Owned(ctx)
	switch {
	case err != nil:
		finding.State, finding.Detail = sysctl.Note, err.Error()
	case slices.Contains(vips, addr):
		finding.State, finding.Detail = sysctl.NeedsYou, fmt.Sprintf("the speakers connect to the API server through the VIP %s. If "+
			"all speakers stop at once, for example in a power failure, no node can announce that VIP again", addr)
		finding.Remedy = "use the address of a control plane node in the speakers' kubeconfig (in a pod, set " +
			"KUBERNETES_SERVICE_HOST). See docs/tasks/control-plane.md"
	}
	return finding
}
