package datapath_test

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/announce/layer2"
	"github.com/fairlead/fairlead/pkg/datapath"
	"github.com/fairlead/fairlead/pkg/datapath/ipvs"
	"github.com/fairlead/fairlead/pkg/datapath/isolated"
	"github.com/fairlead/fairlead/pkg/datapath/netif"
	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
	"github.com/fairlead/fairlead/pkg/model"
)

// The addresses of the test's network, in both families.
var (
	vips     = []string{"10.0.0.100", "fd00::100"}
	holders  = []string{"10.0.0.1", "fd00::1"}
	clients  = []string{"10.0.0.10", "fd00::10"}
	pods     = []string{"10.244.1.2", "fd00:244:1::2"}
	gateways = []string{"10.244.1.1", "fd00:244:1::1"}
	remotes  = []string{"10.0.0.21", "fd00::21"}
)

// isolatedNetwork is a LAN with a holder, a client, a second node and a remote backend. The holder has an
// isolated datapath and a pod.
type isolatedNetwork struct {
	t                                    *testing.T
	lan                                  *netnstest.LAN
	client, holder, other, remote, local *netnstest.Space
	path                                 string
	datapath                             *datapath.Datapath
	isolatedKernel                       *isolated.Kernel
	state                                model.NodeState
	remainingAnnounceTime                time.Duration
	// claims receives the address claims of other hosts that the holder's announcer observes.
	claims chan model.AddressClaim
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// buildIsolated makes the network. The holder has an IPv4 VIP and an IPv6 VIP. The backends of both VIPs
// are the remote backend and the pod.
func buildIsolated(t *testing.T) *isolatedNetwork {
	t.Helper()
	netnstest.Require(t)
	lan := netnstest.NewLAN(t)
	c := &isolatedNetwork{
		t:                     t,
		lan:                   lan,
		remainingAnnounceTime: time.Hour,
		path:                  filepath.Join(t.TempDir(), "netns"),
		claims:                make(chan model.AddressClaim, 100),
	}
	c.client = lan.Host("10.0.0.10/24", "fd00::10/64")
	c.holder = lan.Host("10.0.0.1/24", "fd00::1/64")
	c.other = lan.Host("10.0.0.2/24", "fd00::2/64")
	c.remote = lan.Host("10.0.0.21/24", "fd00::21/64")
	c.local = c.holder.Behind("pod0", gateways, "10.244.1.2/24", "fd00:244:1::2/64")
	c.remote.Serve(8080, "remote")
	c.local.Serve(8080, "local")
	c.holder.Serve(22, "sshd")
	for i, vip := range vips {
		addr := netip.MustParseAddr(vip)
		c.state.VIPs = append(c.state.VIPs, &model.VIP{Addr: addr})
		c.state.Bindings = append(c.state.Bindings, model.Binding{Addr: addr, Interface: "eth0"})
		for _, proto := range []model.Protocol{model.TCP, model.UDP} {
			service := model.VirtualService{
				Frontend:   model.Frontend{Addr: addr, Port: 80, Proto: proto},
				Scheduling: model.Scheduling{Scheduler: model.Scheduler{Name: "rr"}},
			}
			for _, backend := range []string{remotes[i], pods[i]} {
				service.Backends = append(
					service.Backends,
					model.Backend{
						Addr:   netip.AddrPortFrom(netip.MustParseAddr(backend), 8080),
						Weight: 1,
					},
				)
			}
			c.state.VIPs[i].VirtualServices = append(c.state.VIPs[i].VirtualServices, service)
		}
	}
	t.Cleanup(func() {
		c.holder.Do(func() error { _, err := isolated.Remove(c.path, c.state.VIPs.Addrs()); return err })
	})
	c.startDatapath()
	c.apply()
	return c
}

// startDatapath starts a speaker's datapath in the existing namespace or in a new namespace.
func (c *isolatedNetwork) startDatapath() {
	c.t.Helper()
	c.holder.Do(func() error {
		space, err := isolated.Open(c.path)
		if err != nil {
			return err
		}
		c.t.Cleanup(space.Close)
		hosts := &sysctl.Sysctls{Side: sysctl.Outside, Link: isolated.HostLink}
		outside, err := nftables.NewOutside(isolated.Inside4.Addr(), isolated.Inside6.Addr())
		if err != nil {
			return err
		}
		if err := outside.Guard(c.t.Context()); err != nil {
			return err
		}
		c.isolatedKernel, err = isolated.New(space, hosts.Proxy)
		if err != nil {
			return err
		}
		c.t.Cleanup(c.isolatedKernel.Close)
		parts := datapath.Isolated{
			Inside: space.Do, Sysctls: &sysctl.Sysctls{Side: sysctl.Inside, Link: isolated.InsideLink},
			OutsideSysctls: hosts, OutsideTable: outside, VIPs: c.isolatedKernel, Link: isolated.HostLink,
		}
		if err := space.Do(func() (err error) {
			parts.Table, err = nftables.New("")
			return err
		}); err != nil {
			return err
		}
		services, err := ipvs.New(ipvs.Config{Namespace: c.path})
		if err != nil {
			return err
		}
		c.t.Cleanup(services.Close)
		interfaces, err := netif.New(nil)
		if err != nil {
			return err
		}
		c.t.Cleanup(interfaces.Close)
		parts.IPVS, parts.Host = services, interfaces
		announcer := layer2.New(layer2.Config{
			AnswersProbes: func(netip.Addr) bool { return true },
			Allowed:       func(netip.Addr) bool { return true },
			Seen:          func(sighting model.AddressClaim) { c.claims <- sighting },
		})
		c.holder.Go(func() { announcer.Run(c.t.Context()) })
		c.datapath = datapath.New(parts.Kernel(announcer),
			func() time.Duration { return c.remainingAnnounceTime }, func(netip.Addr) []netip.Addr { return nil })
		return nil
	})
}

// apply applies the state. Like a speaker, it calls Apply again immediately if the IPVS time budget ran out, which
// happens when the kernel has to load a module.
func (c *isolatedNetwork) apply() (out datapath.Outcome) {
	c.t.Helper()
	for {
		c.holder.Do(func() (err error) {
			out, err = c.datapath.Apply(context.Background(), c.state, true)
			return err
		})
		if out.ReapplyAfter != time.Millisecond {
			return out
		}
		c.t.Log("IPVS has postponed changes")
	}
}

// keepRefreshing extends the lifetimes of the VIPs like a running speaker, until the test ends or calls die.
func (c *isolatedNetwork) keepRefreshing() (die func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	ended := make(chan struct{})
	c.holder.Go(func() {
		defer close(ended)
		for ctx.Err() == nil {
			if _, _, err := c.datapath.Refresh(); err != nil {
				c.t.Errorf("refresh: %v", err)
			}
			select {
			case <-ctx.Done():
			case <-time.After(300 * time.Millisecond):
			}
		}
	})
	return func() { cancel(); <-ended }
}

// run runs a program on a host.
func run(t testing.TB, s *netnstest.Space, stdin string, argv ...string) string {
	t.Helper()
	var out []byte
	s.Do(func() (err error) {
		command := exec.Command(argv[0], argv[1:]...)
		command.Stdin = strings.NewReader(stdin)
		out, err = command.CombinedOutput()
		if err != nil {
			err = fmt.Errorf("%s: %w: %s", strings.Join(argv, " "), err, out)
		}
		return err
	})
	return string(out)
}

// askFromEveryHost connects to the VIPs from every host and expects answers from both backends.
func (c *isolatedNetwork) askFromEveryHost() {
	c.t.Helper()
	for from, space := range map[string]*netnstest.Space{
		"the client": c.client, "the holder": c.holder, "the pod": c.local, "another node": c.other,
	} {
		for _, vip := range vips {
			for _, network := range []string{"tcp", "udp"} {
				by := map[string]int{}
				for range 4 {
					name, _, err := space.Ask(network, "", vip, 80)
					if err != nil {
						c.t.Errorf("%s asks %s by %s: %v", from, vip, network, err)
					}
					by[name]++
				}
				if by["local"] != 2 || by["remote"] != 2 {
					c.t.Errorf("%s asked %s 4 times by %s: answers %v", from, vip, network, by)
				}
			}
		}
	}
}
