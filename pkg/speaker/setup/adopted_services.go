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

// checkNoAdoptedServices returns an error if a cleanup might delete the virtual services of another program. IPVS records no
// owner, and a site may have gone back to keepalived without a cleanup. keepalived would not add its services again.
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

// findAdoptedVIP returns a VIP with a virtual service that another program may serve, or an invalid address. own has the
// addresses that others have bound. A standby of keepalived has the services without the address.
func findAdoptedVIP(frontends []model.Frontend, vips, own []netip.Addr, hasKeepalived bool) netip.Addr {
	for _, f := range frontends {
		if slices.Contains(vips, f.Addr) && (hasKeepalived || slices.Contains(own, f.Addr)) {
			return f.Addr
		}
	}
	return netip.Addr{}
}
