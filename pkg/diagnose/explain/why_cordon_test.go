package explain

import (
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

func TestWhyExplainsACordonedHolder(t *testing.T) {
	const want = `Cordoned:   n2 keeps the VIP until its connections have ended, or a pod of a Service is evicted from n2.
            To move the VIP now, run: kubectl label node n2 fairlead.dev/maintenance=
`
	for name, test := range map[string]struct {
		change    func(*Facts)
		explained bool
	}{
		"another node could hold the VIP": {func(*Facts) {}, true},
		"all nodes are cordoned":          {func(f *Facts) { f.Nodes[2].Spec.Unschedulable = true }, false},
		"the connections survive a move": {func(f *Facts) {
			for i := range f.VIPs[0].Spec.Frontends {
				f.VIPs[0].Spec.Frontends[i].Forwarding = v1alpha1.ForwardTransparent
			}
		}, false},
	} {
		facts := testFacts()
		facts.Nodes[1].Spec.Unschedulable = true
		test.change(&facts)
		answer := New(facts).ExplainFor(facts.VIPs[0], nil)
		if text := answerText(t, answer); strings.Contains(text, want) != test.explained || !answer.Healthy {
			t.Errorf("%s: why prints:\n%s", name, text)
		}
	}
}
