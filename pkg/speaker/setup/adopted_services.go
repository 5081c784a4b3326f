package setup

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/model"
)

// checkNoAdoptedServices returns an error if a cleanup might delete IPVS services that another program now uses. IPVS
// does not record an owner, and a site may have switched back to keepalived without running cleanup. keepalived would
// not recreate the deleted services.
func (l *Layers) checkNoAdoptedServices(ctx context.Context, addresses *netif.Kernel) error {
	vips, errTable := l.table.Owned(ctx)
	frontends, errIPVS := l.balancer().Frontends()
	own, errAddresses := addresses.Own()
	if err := errors.Join(errTable, errIPVS, errAddresses); err != nil {
		return err
	}
	hasKeepalived := findProcess("/proc", &cobra.Command{Use: "keepalived"}) != ""
	if vip := findAdoptedVIP(frontends, vips, own, hasKeepalived); vip.IsValid() {
		return fmt.Errorf("the IPVS services of %s and the nftables table were not removed, because keepalived or another program "+
			"may now be using the services. To remove only the table, run: nft delete table inet %s", vip, StandaloneTable)
	}
	return nil
}

// findAdoptedVIP returns a VIP whose IPVS service another program may be using, or an invalid address. own lists the
// host's addresses that Fairlead did not bind, and a VIP in that list counts as used. If keepalived is running, every
// VIP with an IPVS service counts, because a keepalived standby has the services without the address.
func findAdoptedVIP(frontends []model.Frontend, vips, own []netip.Addr, hasKeepalived bool) netip.Addr {
	for _, f := range frontends {
		if slices.Contains(vips, f.Addr) && (hasKeepalived || slices.Contains(own, f.Addr)) {
			return f.Addr
		}
	}
	return netip.Addr{}
}
