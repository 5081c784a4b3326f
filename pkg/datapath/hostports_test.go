package datapath

import (
	"net/netip"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/nftables"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestOnlyAFrontendThatCollidesWithAHostPortIsRedirected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := NewFakeKernel(nftables.NewFake())
		d, state := f.NewDatapath(), serviceProxyState()
		redirect := model.HostPortRedirect{Frontend: serviceProxyPort, NodePort: 30053}
		state.NodePortAddresses = []netip.Addr{netip.MustParseAddr("10.87.0.1")}
		state.VIPs[0].HostPortRedirects, state.VIPs[0].Endpoints = []model.HostPortRedirect{redirect}, []netip.Addr{serviceProxyPod.Addr.Addr()}
		past := func(strangers ...netip.Addr) []model.HostPortRedirect {
			return []model.HostPortRedirect{{
				Frontend: serviceProxyPort, NodePort: 30053, Node: state.NodePortAddresses[0], HostPortPods: append([]netip.Addr{}, strangers...),
			}}
		}
		apply(t, d, state)
		for _, test := range []struct {
			name     string
			hostPort model.Frontend
			want     []model.HostPortRedirect
		}{
			{"of another pod", model.Frontend{Addr: foreign, Port: 53, Proto: model.UDP}, past(foreign)},
			{"of an endpoint", model.Frontend{Addr: serviceProxyPod.Addr.Addr(), Port: 53, Proto: model.UDP}, past()},
			{"of the other family", model.Frontend{Addr: vip6, Port: 53, Proto: model.UDP}, nil},
			{"of another protocol", model.Frontend{Addr: foreign, Port: 53, Proto: model.TCP}, nil},
		} {
			f.Table.SetHostPorts(test.hostPort)
			d.nextHostPortProbeAt = time.Time{}
			d.Invalidate(d.Check())
			outcome := apply(t, d, state)
			if !reflect.DeepEqual(f.Table.State().HostPortRedirects, test.want) || len(outcome.Repairs) > 0 {
				t.Errorf("a host port %s: the detours are %v, want %v; repairs: %v",
					test.name, f.Table.State().HostPortRedirects, test.want, outcome.Repairs)
			}
		}
	})
}

func TestTheServiceForSYNsDecidesAboutTheOwnHostPort(t *testing.T) {
	const own, failed, other = "10.87.0.1:80", "10.87.0.2:80", "10.87.0.3:80"
	for name, test := range map[string]struct {
		forSYNs []string
		want    uint16
	}{"another backend takes SYNs": {[]string{own, other}, 0}, "only the own backend does": {[]string{own}, 1}} {
		usual, syns := virtualService(vip4, 80, own, failed), virtualService(vip4, 80, test.forSYNs...)
		syns.Frontend = usual.ForSYNs()
		vip := model.Serving(usual, syns)[0]
		vip.ForwardsByDSR, vip.DivertedSYNs = true, []model.Frontend{usual.Frontend}

		avoidOwnBackend(vip, model.OwnBackend{Frontend: usual.Frontend, Backend: netip.MustParseAddrPort(own)})
		for _, service := range vip.VirtualServices {
			if got := service.Backends[0].Weight; got != test.want {
				t.Errorf("%s: the own backend has weight %d in %v, want %d", name, got, service.Frontend, test.want)
			}
		}
	}
}

func TestANodeLeavesItsOwnHostPortOut(t *testing.T) {
	const own, other = "10.87.0.1:8080", "10.87.0.2:8080"
	for name, test := range map[string]struct {
		backends                      []string
		socket, forwarded, standalone bool
		weights                       []uint16
		redirects                     int
	}{
		"beside another backend":           {backends: []string{own, other}, weights: []uint16{0, 1}},
		"but not the only backend":         {backends: []string{own}, weights: []uint16{1}, redirects: 1},
		"nor one that gets packets by DSR": {backends: []string{own, other}, forwarded: true, weights: []uint16{1, 1}, redirects: 1},
		"nor a socket":                     {backends: []string{own, other}, socket: true, weights: []uint16{1, 1}},
		"nor with fairlead-lb":             {backends: []string{own, other}, standalone: true, weights: []uint16{1, 1}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := NewFakeKernel(nftables.NewFake())
			if !test.socket {
				f.Table.SetHostPorts(model.Frontend{Addr: foreign, Port: 8080, Proto: model.TCP})
			}
			d := f.NewDatapath()
			d.kernel.Standalone = test.standalone
			planned := virtualService(vip4, 80, test.backends...)
			state := model.NodeState{VIPs: model.Serving(planned)}
			state.VIPs[0].OwnBackends = []model.OwnBackend{{
				Frontend: planned.Frontend, Backend: netip.MustParseAddrPort(own), MayBeHostPort: true, GetsForwarded: test.forwarded,
			}}
			first := apply(t, d, state)
			service, _, _ := f.IPVS.VirtualService(planned.Frontend)
			weights := model.Map(service.Backends, func(b model.Backend) uint16 { return b.Weight })
			if !slices.Equal(weights, test.weights) || len(first.Table.HostPortRedirects) != test.redirects {
				t.Errorf("%s: weights %v and redirects %v, want %v and %d", name, weights, first.Table.HostPortRedirects, test.weights, test.redirects)
			}
			if again := apply(t, d, state); again.Writes > 0 || again.Table.VIPs[0] != first.Table.VIPs[0] {
				t.Errorf("%s: the same state has %d writes, or a new copy of the VIP", name, again.Writes)
			}
		})
	}
}
