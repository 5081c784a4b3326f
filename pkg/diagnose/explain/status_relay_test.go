package explain

import (
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/election"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestPortsThatAnOlderHolderClosesAskForTheUpgrade(t *testing.T) {
	facts := testFacts()
	vip := facts.VIPs[0]
	vip.Spec.Frontends[0].ProxyProtocol, vip.Status.Unserved = v1alpha1.ProxyV1, "shop/web 80/TCP"
	vip.Spec.Frontends[0].SourceRanges = []string{v1alpha1.OnlyWithHeader}
	facts.changeHeartbeats(func(i *election.Info) { i.NoRelay = model.RelayUnknown }, "n2")
	answer := New(facts).ExplainFor(vip, webService())
	if answer.Healthy || !strings.Contains(answer.Summary, "node n2, the speaker is too old to support the PROXY protocol") {
		t.Errorf("the summary is %q", answer.Summary)
	}
	if port := portLines(answer.Ports)[0]; !strings.Contains(port, "with the PROXY protocol v1") || strings.Contains(port, "only for") {
		t.Errorf("the port is %q", port)
	}
}
