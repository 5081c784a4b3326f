package connectivity

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/reason"
)

func TestAFloatingIPNeedsNoARPWithServiceProxy(t *testing.T) {
	s := newFixture()
	s.holder.Network = netip.Prefix{}
	s.other.MAC = ""
	if step := newJudge(&s.Facts, s.target, s.frontend).arpStep(); step.State != Broken || !strings.Contains(step.Remedy, "ServiceProxy") {
		t.Errorf("with Masquerade the step is %+v", step)
	}
	s.frontend.Forwarding = v1alpha1.ForwardServiceProxy
	if step := newJudge(&s.Facts, s.target, s.frontend).arpStep(); step.State != Untried {
		t.Errorf("with ServiceProxy the step is %+v", step)
	}
}

func TestABadLineOfAConfigMapIsABrokenStep(t *testing.T) {
	s := newFixture()
	s.target.Frontends = nil
	s.target.Verdict = reason.NotMapped.For("a bad line")
	if result := Judge(s.Facts); !result.Broken {
		t.Errorf("the result is %q", result.Summary)
	}
}
