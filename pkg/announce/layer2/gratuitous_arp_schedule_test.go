package layer2

import (
	"net/netip"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// During a takeover of hundreds of VIPs, a node may be late with repetitions. Even then a new VIP
// is announced at once.
func TestFirstAnnouncementsComeBeforeOverdueRepetitions(t *testing.T) {
	binding := func(addr string) model.Binding {
		return model.Binding{Addr: netip.MustParseAddr(addr), Interface: "eth0"}
	}
	first, second, third := binding("10.0.0.1"), binding("10.0.0.2"), binding("10.0.0.3")
	s, now := newAnnounceSchedule(), time.Now()
	s.setBindings([]model.Binding{first, second})
	s.markSent(first, now)
	s.markSent(second, now)
	if b, due := s.firstDue(now); due {
		t.Errorf("%s is due although all were announced", b.Addr)
	}
	now = now.Add(time.Minute)
	s.setBindings([]model.Binding{first, second, third})
	for _, want := range []model.Binding{third, first, second} {
		b, due := s.firstDue(now)
		if !due || b != want {
			t.Errorf("due is %v, want %v", b, want)
		}
		s.markSent(b, now)
	}
}

func TestRepeatRestartsTheBurst(t *testing.T) {
	b := model.Binding{Addr: netip.MustParseAddr("10.0.0.1"), Interface: "eth0"}
	s, now := newAnnounceSchedule(), time.Now()
	s.setBindings([]model.Binding{b})
	for range burstCount - 1 {
		s.markSent(b, now)
	}
	s.restartBurst(b, now.Add(BurstInterval/2))
	if pause := s.nextDueTime().Sub(now); pause != BurstInterval {
		t.Errorf("right after an announcement the next one follows in %v", pause)
	}
	now = now.Add(BurstInterval)
	if !s.restartBurst(b, now) {
		t.Fatal("repeat does not restart the burst")
	}
	for i, form := range []arpForm{requestOnly, replyOnly, requestOnly, replyOnly, requestOnly} {
		if _, due := s.firstDue(now); !due || s.nextARPForm(b) != form {
			t.Errorf("announcement %d of the new burst is due: %v, and has the form %v", i+1, due, s.nextARPForm(b))
		}
		if ask := s.markSent(b, now); ask != (i == burstCount-1) {
			t.Errorf("a probe follows announcement %d: %v", i+1, ask)
		}
		now = now.Add(BurstInterval)
	}
	if s.nextARPForm(b) != requestAndReply {
		t.Error("a refresh lacks the request or the reply")
	}
}
