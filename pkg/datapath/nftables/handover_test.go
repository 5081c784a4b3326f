package nftables

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/fairlead/fairlead/pkg/model"
)

// withHandovers makes the node pass on and keep connections of a VIP of each family, as a node in the middle does.
func withHandovers(s model.NodeState) model.NodeState {
	until := time.Now().Add(model.HandoverPeriod)
	s.StrictConntrack = true
	for i, vip := range addrs("10.0.0.102", "fd00::102") {
		old, next := s.TunnelPeers[i].Next(), s.TunnelPeers[i].Next().Next()
		ports := model.PortRange{Frontend: model.Frontend{Addr: vip, Port: 8000, Proto: model.TCP}, Last: 8099}
		s.Handovers.Predecessors = append(s.Handovers.Predecessors, model.Predecessor{Addr: old})
		s.Handovers.Passing = append(s.Handovers.Passing, model.Passing{
			VIP: vip, To: old, Until: until, IsLast: true, Ports: []model.PortRange{ports},
			Refused: []model.PassedClient{{Addr: s.Pods[i], To: netip.AddrPortFrom(vip, 8001)}},
		})
		s.Handovers.Keeping = append(s.Handovers.Keeping, model.Keeping{VIP: vip, Via: next, Until: until, Slot: 3 + i, Unconfirmed: true})
	}
	return s
}

func TestKernelANewSpeakerReadsTheHandovers(t *testing.T) {
	table, _ := realTable(t)
	state := stateWithAllRules()
	// The handovers have no deadline at first.
	endless := state
	endless.Handovers.Passing, endless.Handovers.Keeping = slices.Clone(state.Handovers.Passing), slices.Clone(state.Handovers.Keeping)
	for i := range endless.Handovers.Passing {
		endless.Handovers.Passing[i].Until, endless.Handovers.Keeping[i].Until = time.Time{}, time.Time{}
	}
	options := []cmp.Option{
		cmpopts.EquateComparable(netip.Addr{}), cmpopts.EquateApproxTime(time.Minute),
		cmpopts.IgnoreFields(model.Passing{}, "Ports", "Refused"), cmpopts.IgnoreFields(model.Handovers{}, "Predecessors"),
		cmpopts.IgnoreFields(model.Keeping{}, "Unconfirmed"),
	}
	for _, want := range []model.NodeState{endless, state} {
		if !mustSync(t, table, want) || mustSync(t, table, want) {
			t.Fatal("only the first Sync must write")
		}
		got, err := table.Handovers()
		if diff := cmp.Diff(want.Handovers, got, options...); diff != "" || err != nil {
			t.Errorf("error %v, handovers (-want +got):\n%s", err, diff)
		}
	}
	state.Handovers = model.Handovers{}
	mustSync(t, table, state)
	if got, err := table.Handovers(); !got.IsEmpty() || err != nil {
		t.Errorf("after the end the table has %+v, error %v", got, err)
	}
}

func TestAPassedConnectionOutlivesTheFlushOfANewHolder(t *testing.T) {
	to := netip.AddrPortFrom(web4.Addr, web4.Port)
	isStale := matchNotLoadBalanced([]netip.Addr{web4.Addr})
	if !isStale(flow{dst: to, replySrc: to}) || isStale(flow{dst: to, replySrc: to, mark: passedMark}) {
		t.Error("the flush must delete the connections to the last holder, except those that this node passes on")
	}
}

func TestTheEndOfAllHandoversForgetsThePassedConnections(t *testing.T) {
	d := tableContent{}.diffFrom(tableContent{ruleFiles: []string{handoverPart}})
	if diff := cmp.Diff([]string{passed4, passed6, heldPorts}, d.setsToFlush); diff != "" {
		t.Errorf("flushed sets (-want +got):\n%s", diff)
	}
}
