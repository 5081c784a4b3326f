package leaseless

import (
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func TestAnUnconfirmedAnswerIsAskedForAgainAtOnce(t *testing.T) {
	p := newFixture(t, testVIP)
	p.recordClaim(p.now, testVIP, model.AddressClaim{MAC: "02:00:00:00:00:99", Unconfirmed: true})
	if probe := p.vips[testVIP].probe; probe.freeAt > 0 || probe.usedAt > 0 || probe.nextAt > p.now {
		t.Errorf("at %v the probe is %+v, want one that is due and has no result", p.now, probe)
	}
}
