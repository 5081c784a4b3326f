package leaseless

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"
)

func TestPeersLearnWhyAHostCouldNotHoldAVIP(t *testing.T) {
	sender := newFixture(t)
	sender.setObstacles(sender.now, map[string]Obstacle{testVIP: {Cause: "no IPv6", Remedy: "enable it"}})
	data, err := new(codec).encode(sender.nextHeartbeat(sender.now))
	if err != nil {
		t.Fatal(err)
	}
	sent, err := new(codec).decode(data)
	if err != nil {
		t.Fatal(err)
	}
	withCause := func(b *heartbeat) { b.Obstacles = sent.Obstacles }

	for name, test := range map[string]struct {
		change func(*heartbeat)
		then   func(*fixture)
		want   string
	}{
		"a sound host":     {nil, nil, "[]"},
		"with a cause":     {withCause, nil, "[{lb1 no IPv6 enable it}]"},
		"without a cause":  {func(b *heartbeat) { b.FailedVIPs = []string{testVIP} }, nil, "[{lb1  }]"},
		"a stopping host":  {func(b *heartbeat) { withCause(b); b.Stopping = true }, nil, "[]"},
		"a host goes down": {withCause, func(p *fixture) { p.advance(presentFor) }, "[]"},
		"it is repaired":   {withCause, func(p *fixture) { p.receiveHeartbeat(1, nil) }, "[]"},
		"it is unlisted": {withCause, func(p *fixture) {
			p.setHosts(map[string][]netip.Addr{testVIP: {address(2), address(3)}}, "file")
		}, "[]"},
	} {
		p := newFixture(t)
		p.receiveHeartbeat(1, test.change)
		if test.then != nil {
			test.then(p)
		}
		if got := fmt.Sprint(p.peerObstacles(p.now)[testVIP]); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}

func TestOnlyABlockingObstacleKeepsAHostFromAVIP(t *testing.T) {
	p := newFixture(t, testVIP)
	p.setObstacles(p.now, map[string]Obstacle{testVIP: {Cause: "refused", Blocks: true}})
	p.advance(time.Minute)
	p.wantHolds(false, "with a blocking obstacle")
	if failed := p.nextHeartbeat(p.now).FailedVIPs; !slices.Contains(failed, testVIP) || p.role(p.now, testVIP) != Unfit {
		t.Errorf("the role is %v, and the failed VIPs are %v", p.role(p.now, testVIP), failed)
	}

	p.setObstacles(p.now, map[string]Obstacle{testVIP: {Cause: "refused"}})
	p.advance(2 * time.Second)
	p.wantHolds(true, "with an obstacle that is only reported")
}

func TestManyObstaclesKeepAHeartbeatSmall(t *testing.T) {
	p := newFixture(t)
	obstacles := map[string]Obstacle{}
	for i := range 2000 {
		obstacles[fmt.Sprint("vip-", i)] = Obstacle{Cause: fmt.Sprintf("%d%1000s", i%50, "")}
	}
	p.setObstacles(p.now, obstacles)
	if data, err := new(codec).encode(p.nextHeartbeat(p.now)); err != nil || len(data) > 4000 || data[0] != '{' {
		t.Errorf("the heartbeat has %d bytes, error %v", len(data), err)
	}
}

func TestAMoveHasOneClaimantAndASplitBrainTwo(t *testing.T) {
	holds := func(b *heartbeat) { b.Holds = costs{testVIP: 1000} }
	p := newFixture(t, testVIP)
	p.receiveHeartbeat(3, holds)
	if got := p.claimants(p.now, testVIP); !slices.Equal(got, []string{"lb2", "lb3"}) {
		t.Errorf("in a split brain, the claimants are %v", got)
	}

	p.receiveHeartbeat(3, nil)
	if err := p.moveTo(p.now, testVIP, "lb3"); err != nil {
		t.Fatal(err)
	}
	p.receiveHeartbeat(3, holds)
	if got := p.claimants(p.now, testVIP); !slices.Equal(got, []string{"lb3"}) {
		t.Errorf("during a move, the claimants are %v", got)
	}
}
