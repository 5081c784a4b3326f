package standalone

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

// CheckOtherPrograms returns findings for what other programs have set up on this host that stops a VIP from working:
// leftover VIP addresses, and backends that are NodePorts or hostPorts.
func (c *Content) CheckOtherPrograms(ctx context.Context) []sysctl.Finding {
	interfaces, err := netif.New(nil)
	if err != nil {
		return nil // CheckHostListed reports this error
	}
	defer interfaces.Close()
	own, errOwn := interfaces.Own()
	unannounced, err := interfaces.Unannounced()
	if errors.Join(errOwn, err) != nil {
		return nil // without the host's addresses there is nothing to check
	}
	return append(c.findLeftoverVIPs(own, unannounced), c.findNodePorts(ctx, own, newOwnPorts().probe)...)
}

// findLeftoverVIPs finds the VIPs that this host may hold, but that are already configured on one of its devices. That
// is typically left over from being a real server for keepalived's DR or TUN mode.
func (c *Content) findLeftoverVIPs(own []netip.Addr, unannounced map[string][]netip.Prefix) (findings []sysctl.Finding) {
	isOwn := func(addr netip.Addr) bool { return slices.Contains(own, addr) }
	var found, commands []string
	for _, device := range slices.Sorted(maps.Keys(unannounced)) {
		for _, address := range unannounced[device] {
			if slices.ContainsFunc(c.Order[viprequest.VIPName(address.Addr())], isOwn) {
				found = append(found, fmt.Sprintf("%s is already configured on %s", address.Addr(), device))
				commands = append(commands, fmt.Sprintf("ip address del %s dev %s", address, device))
			}
		}
	}

	if len(found) == 0 {
		return nil
	}
	return []sysctl.Finding{{
		What: "leftover VIPs", State: sysctl.NeedsYou, Why: "a host cannot hold a VIP that is already configured as one of " +
			"its own addresses",
		Detail: strings.Join(found, "; "),
		Remedy: "remove these addresses from the host's network configuration, because fairlead-lb adds them itself in the forwarding modes " +
			"Direct and Tunnel. After fairlead-lb has started, run " + strings.Join(commands, "; "),
	}}
}
