package speaker

import (
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/tickle"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/plan/candidate"
	"github.com/fairlead/fairlead/pkg/speaker/routing"
)

// electorWithServer knows one other node for all VIPs, or none.
type electorWithServer struct {
	Elector
	node string
}

func (e electorWithServer) ActingHolder(string) election.ActingHolder {
	return election.ActingHolder{Node: e.node}
}

func TestClientsAreTickledOnceAnotherNodeServes(t *testing.T) {
	ranks := &candidate.Set{Ranks: map[string]int{"n2": 0}}
	holder, leaving := vipStateRow{boundInterface: "eth0"}, vipStateRow{boundInterface: "eth0", mayBeLeavingThisNode: true}
	announcer := vipStateRow{kernelAcceptsBGPTraffic: true, candidateNodes: ranks, bgpRoute: routing.Route{Wanted: true, Served: true}}
	withoutRoute := vipStateRow{kernelAcceptsBGPTraffic: true, candidateNodes: ranks, bgpRoute: routing.Route{Served: true}}
	for name, test := range map[string]struct {
		was, now  vipStateRow
		heard     bool
		successor string
		after     time.Duration
		want      bool
	}{
		"the successor announces the VIP":     {holder, leaving, true, "n2", 0, true},
		"the successor is only named":         {holder, leaving, false, "n2", time.Second, false},
		"the fabric passes no gratuitous ARP": {holder, leaving, false, "n2", newHolderARPTimeout, true},
		"the holder only hears nobody":        {holder, leaving, false, "", time.Minute, false},
		"a rival announces a VIP that stays":  {holder, holder, true, "n2", time.Minute, false},
		"the VIP is gone":                     {leaving, holder, true, "n2", 0, false},
		"the route ends":                      {announcer, withoutRoute, false, "", tickle.SlowReplies, true},
		"replies still pass the node":         {announcer, withoutRoute, false, "n2", 20 * time.Second, false},
		"the route stays":                     {announcer, announcer, false, "", time.Minute, false},
		"the node never had a route":          {withoutRoute, withoutRoute, false, "", time.Minute, false},
	} {
		now := time.Now()
		serving := vipLocator{localNodeName: "n1", elector: electorWithServer{node: test.successor}, vipStates: &vipStateTable{}}
		r := &test.now
		r.addr = netip.MustParseAddr("192.0.2.100")
		var heardAt time.Time
		if test.heard {
			heardAt = now
		}
		r.move.outgoing = detectOutgoingMove(&test.was, r, now)
		if got := r.move.outgoing.inProgress() &&
			!r.expectedUnbindTime(now.Add(test.after), heardAt, serving).IsZero(); got != test.want {
			t.Errorf("%s: clients are tickled: %t, want %t", name, got, test.want)
		}
	}
}

// The table of a speaker that has stalled still has the outgoing move, but its kernel may have lost the VIP.
func TestTicklesOnTheLANEndWithTheAnnounceTime(t *testing.T) {
	vip := netip.MustParseAddr("192.0.2.100")
	for name, test := range map[string]struct {
		routed                bool
		remainingAnnounceTime time.Duration
		want                  bool
	}{
		"a transfer":                     {false, time.Second, true},
		"a transfer after a stall":       {false, -time.Second, false},
		"a route needs no announce time": {true, -time.Second, true},
	} {
		outgoing := outgoingMove{startedAt: time.Now(), isBGPMove: test.routed}
		rows := &vipStateTable{currentRows: []*vipStateRow{{addr: vip, move: move{outgoing: outgoing}}}, rowsAtLastCommit: []*vipStateRow{noRow}}
		rows.storeSnapshotOfVIPMoves()

		follower := &tickles{
			vipLocator:             vipLocator{vipStates: rows},
			timeLeftToAnnounceVIPs: func() time.Duration { return test.remainingAnnounceTime },
		}
		if got := follower.areClientsMovingToOtherNode(vip); got != test.want {
			t.Errorf("%s: tickles may leave: %t, want %t", name, got, test.want)
		}
	}
}
