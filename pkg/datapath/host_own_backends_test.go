package datapath_test

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

// withOwnHostPort returns a state in which each frontend has the holder's port 30999 as a backend, plus the given
// number of its other backends.
func (n *network) withOwnHostPort(others int) model.NodeState {
	state := n.state()
	for i, vip := range state.VIPs {
		own := model.Backend{Addr: netip.AddrPortFrom(netip.MustParseAddr(holders[i]), 30999), Weight: 1}
		for j, service := range vip.VirtualServices {
			vip.VirtualServices[j].Backends = append([]model.Backend{own}, service.Backends[:others]...)
			vip.OwnBackends = append(vip.OwnBackends, model.OwnBackend{Frontend: service.Frontend, Backend: own.Addr, MayBeHostPort: true})
		}
	}
	return state
}

func TestKernelTheHoldersHostPortServesOnlyAlone(t *testing.T) {
	n := buildHost(t)
	n.addHostPorts()
	wantServer := func(name string) {
		for _, vip := range vips {
			for range 2 {
				n.wantAnswer("the client", n.client, vip, name)
			}
			n.wantAnswer("the holder", n.holder, vip, name)
		}
	}
	n.applyUntilProbed(n.withOwnHostPort(0))
	wantServer("stranger")
	n.node.apply(n.withOwnHostPort(1))
	wantServer("b1")
	n.node = newNode(t, n.holder)
	if out := n.node.apply(n.withOwnHostPort(1)); out.Writes > 0 {
		t.Errorf("a new speaker has %d writes", out.Writes)
	}

	state := n.withOwnHostPort(0)
	state.UsesRelay = true
	for _, vip := range state.VIPs {
		f := model.Frontend{Addr: vip.Addr, Port: 80, Proto: model.TCP}
		vip.Relayed = []model.Relayed{{Frontend: f, ProxyProtocol: 1}}
		vip.DeniedLocally = []model.Frontend{f}
	}
	n.applyUntilProbed(state)
	for _, vip := range vips {
		n.wantSilence("the holder, outside the source ranges,", n.holder, vip, 80)
		if name := n.requestAsUser(model.RelayUser, vip, 80); name != "stranger" {
			t.Errorf("at %s the relay reaches %q, want the host port", vip, name)
		}
	}
}

func TestKernelDSRServesTheHoldersClientsWithinTheSourceRanges(t *testing.T) {
	for i, backends := range [][]string{{"10.0.0.21", "10.0.0.22"}, {"fd00::21", "fd00::22"}} {
		n := newNetwork(t)
		n.forwardTo(netip.MustParseAddr(vips[i]), model.Direct, backends)
		state := n.state()
		state.VIPs[0].ForwardsByDSR = true
		n.node.apply(state)
		n.waitForBothBackends(clients[i], vips[i])
		if _, seen, err := n.holder.Ask("tcp", "", vips[i], 80); err != nil || seen != holders[i] {
			t.Errorf("the holder asks %s: the backend sees %q, want %s; error %v", vips[i], seen, holders[i], err)
		}
		state.VIPs[0].DeniedLocally = []model.Frontend{n.services[0].Frontend}
		n.node.apply(state)
		n.wantSilence("the holder, outside the source ranges,", n.holder, vips[i], 80)
		n.waitForBothBackends(clients[i], vips[i])
	}
}
