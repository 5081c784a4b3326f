package sysctl

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestOnlyRoutingThatFairleadCausesGetsANote(t *testing.T) {
	for want, needs := range map[setting]model.Needs{forwarding4: {Forward4: true}, forwarding6: {Forward6: true}} {
		s := sysctls(t, kernelDefaults())
		s.Record = filepath.Join(t.TempDir(), "record")
		expect := func(needs model.Needs, text string) {
			t.Helper()
			s.LimitTo(needs)
			notes := s.SurveyRouting()
			if len(notes) != min(len(text), 1) || !strings.Contains(Render(notes), text) {
				t.Errorf("with %+v the notes are %v, want %q", needs, notes, text)
			}
			if _, err := s.Apply(); err != nil {
				t.Fatal(err)
			}
		}
		expect(model.Needs{}, "")
		for range 2 { // before and after the start
			expect(needs, sysctlName(want.path)+"=1. Fairlead turns it on, and drops")
		}
		expect(model.Needs{}, "run sysctl -w "+sysctlName(want.path)+"=0")
		s.Record += ".empty" // an administrator has made the host a router
		expect(needs, "")
	}
}

func TestDSRAloneLeavesTheConntrackOfIPVSAsItIs(t *testing.T) {
	s := sysctls(t, kernelDefaults())
	for i, step := range []struct{ needed, want bool }{{false, false}, {true, true}, {false, true}} {
		s.LimitTo(model.Needs{IPVS: true, IPVSConntrack: step.needed})
		foreseen := s.HasIPVSConntrack()
		if _, err := s.Apply(); err != nil {
			t.Fatal(err)
		}
		if value, _ := s.read(ipvsConntrack.path); (value == "1") != step.want || foreseen != step.want {
			t.Errorf("step %d: the sysctl is %s, and was foreseen as %t", i, value, foreseen)
		}
	}
}
