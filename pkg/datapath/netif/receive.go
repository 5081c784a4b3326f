package netif

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/pkg/model"
)

// ConfigureDSR sets the addresses of the dummy device to the VIPs of the receivers. Without addresses
// the device does not exist. ConfigureDSR also brings up the tunnel devices that unwrap packets for the
// VIPs. The result is the number of changes. ReleaseTunnels takes them down again.
// If only some VIPs fail, the error is model.Failures.
func (k *Kernel) ConfigureDSR(receivers []model.DSRBackend) (changed int, err error) {
	var want []netip.Addr
	tunnels := map[string][]netip.Addr{}
	for _, r := range receivers {
		want = append(want, r.Addr)
		if r.TunnelEndpoint.IsValid() {
			name := tunnelFor(r.Addr, r.TunnelEndpoint)
			tunnels[name] = append(tunnels[name], r.Addr)
		}
	}
	slices.SortFunc(want, netip.Addr.Compare)
	want = slices.Compact(want)
	if len(want) == 0 {
		return k.deleteDummy(receiverName)
	}
	link, err := k.dummy(receiverName, true)
	if err != nil {
		return 0, err
	}
	failures := model.Failures{}
	for name, vips := range tunnels {
		up, err := k.tunnel(name)
		changed += up
		if err != nil {
			for _, vip := range vips {
				failures[vip] = err
			}
		}
	}
	made, err := k.setAddresses(link, want, failures)
	if err == nil {
		err = k.replaceOldDummy(link, want, failures)
	}
	return changed + made, cmp.Or(err, failures.Err())
}

// setAddresses sets the addresses of a device, without a lifetime, and adds to the failures.
func (k *Kernel) setAddresses(
	link netlink.Link, want []netip.Addr, failures model.Failures,
) (changed int, err error) {
	have, err := dump(func() ([]netlink.Addr, error) {
		return k.handle.AddrList(link, netlink.FAMILY_ALL)
	})
	if err != nil {
		return 0, fmt.Errorf("list the addresses of %s: %w", receiverName, err)
	}
	var leaving []placed
	existing := map[netip.Addr]bool{}
	for _, a := range have {
		p, ok := prefixOf(a.IPNet)
		if !ok || p.Addr().IsLinkLocalUnicast() {
			continue
		}
		if model.Has(want, p.Addr()) {
			existing[p.Addr()] = true
			continue
		}
		changed++
		leaving = append(leaving, placed{
			model.Binding{Addr: p.Addr(), Interface: receiverName}, link.Attrs().Index,
		})
	}
	maps.Copy(failures, k.write(leaving, removeOrder))
	for _, vip := range want {
		if existing[vip] {
			continue
		}
		addr := address(model.Binding{Addr: vip})
		addr.Flags = unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE
		addr.ValidLft, addr.PreferedLft = math.MaxInt32, 0 // deprecated, as on the holder
		if err := k.handle.AddrReplace(link, addr); err != nil {
			failures[vip] = fmt.Errorf("add %s to %s: %w", vip, receiverName, err)
			continue
		}
		changed++
	}
	return changed, nil
}
