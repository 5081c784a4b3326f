package datapath

import (
	"net/netip"
	"reflect"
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
