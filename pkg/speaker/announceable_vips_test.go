package speaker

import (
	"net/netip"
	"testing"

	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

// fixedDeadline is an elector that allows announcements until a fixed time.
type fixedDeadline struct {
	Elector
	until election.Instant
}

func (f fixedDeadline) AnnounceUntil() election.Instant { return f.until }

// A speaker that wakes from a stall still has its VIPs in the announcer, while a successor may serve them.
func TestNoAnnouncementAfterAnnounceUntil(t *testing.T) {
	vip, now := netip.MustParseAddr("192.0.2.100"), election.Instant(99)
	s := &Speaker{elector: fixedDeadline{until: 100}, config: Config{Clock: func() election.Instant { return now }}}
	s.setAnnounceableVIPs([]model.Binding{{Addr: vip, Interface: "eth0"}}, nil)
	if !s.MayAnnounce(vip) {
		t.Error("a held VIP may not be announced")
	}
	now = 100
	if s.MayAnnounce(vip) {
		t.Error("a VIP may be announced after AnnounceUntil")
	}
}
