package netif

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestKernelStillBoundNoticesEachWayToLoseAVIP(t *testing.T) {
	netnstest.Require(t)
	space := netnstest.New(t)
	space.Dummy("eth0", "10.0.0.1/24", "fd00::1/64")
	var k *Kernel
	space.Do(func() (err error) { k, err = New(nil); return err })
	defer k.Close()
	vips := []model.Binding{bindingOn("eth0", "10.0.0.100"), bindingOn("eth0", "fd00::100")}
	bindAndList := func() {
		space.Do(func() error {
			err := k.Refresh(vips, time.Minute)
			_, errList := k.Bound()
			return errors.Join(err, errList)
		})
	}
	bindAndList()
	if k.StillBound(vips) {
		t.Error("the VIPs count as bound without a watch")
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	space.Go(func() {
		defer close(ended)
		k.Watch(ctx, func() {})
	})
	defer func() { cancel(); <-ended }()

	for what, lose := range map[string]func(netlink.Link) error{
		"a deleted address": func(link netlink.Link) error { return netlink.AddrDel(link, netlinkAddr(vips[0])) },
		"a deleted proxy entry": func(link netlink.Link) error {
			return netlink.NeighDel(&netlink.Neigh{LinkIndex: link.Attrs().Index, Flags: netlink.NTF_PROXY, IP: net.ParseIP("fd00::100")})
		},
		"the end of a lifetime":                      func(netlink.Link) error { return k.Refresh(vips[:1], time.Second) },
		"an address of another program in its place": func(link netlink.Link) error { return netlink.AddrReplace(link, netlinkAddr(vips[0])) },
	} {
		netnstest.Eventually(t, "bound VIPs before "+what, 10*time.Second, func() bool {
			bindAndList()
			return k.StillBound(vips)
		})
		space.Do(func() error {
			link, err := netlink.LinkByName("eth0")
			if err != nil {
				return err
			}
			return lose(link)
		})
		netnstest.Eventually(t, "a doubt after "+what, 10*time.Second, func() bool { return !k.StillBound(vips) })
	}
}
