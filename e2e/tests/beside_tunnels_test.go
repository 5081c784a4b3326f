package tests

import (
	"regexp"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/diagnose/explain"
	"github.com/fairlead/fairlead/pkg/model"
)

// tunnelRemedies turn what check says about a trial into a script, for each firewall.
var tunnelRemedies = map[string]struct {
	says   *regexp.Regexp
	script string
}{
	cluster.UFW: {
		regexp.MustCompile(`'([^']*)' before COMMIT in (\S+), and run (ufw reload)`),
		`sed -i 's|^COMMIT|$1\nCOMMIT|' $2; $3;`,
	},
	cluster.Firewalld: {
		regexp.MustCompile(`set (IPv6_rpfilter)=(\w+) in (\S+), and run (firewall-cmd --reload)`),
		`sed -i 's/^$1=.*/$1=$2/' $3; $4;`,
	},
}

// TestNeighbourTunnels has ufw or firewalld on all nodes, opened for the VIPs. ufw still drops unwrapped
// packets of IPv4, and firewalld those of IPv6. The test follows the remedy of check.
func TestNeighbourTunnels(t *testing.T) {
	s, ctx := connect(t)
	nodes := nodesWith(t, s, "--firewall", hasFirewall)
	s.TemporaryPool(t, scenario.OnNodes("n1"))
	opened := webService(t, s, "opened")
	for _, node := range nodes {
		runFirewallRemedy(t, s, node, opened)
	}
	must(t, s.AddWebPods(ctx, "walled", "n2"))
	addresses := exposePods(t, s, scenario.Service("walled",
		annotate(viprequest.AnnotationForwarding, string(v1alpha1.ForwardTransparent))), 2, 1)
	dropped, passed := addresses[0], addresses[1]
	if nodes[1].Firewall == cluster.Firewalld {
		dropped, passed = passed, dropped
	}
	waitUntilSeenAs(t, s, passed, map[string]string{"walled-1": "far"})
	waitForWhy(t, dropped.String(), "the failed tunnels to n2", func(a explain.Answer) bool {
		return listsExcludedNode(a.Speakers, "n2", model.TunnelDevice(dropped, dropped))
	})
	if _, _, err := sendRequests(ctx, s, "far", dropped, 12); err != nil {
		t.Errorf("VIP %s is not masqueraded: %v", dropped, err)
	}
	remedy, checked := tunnelRemedies[nodes[1].Firewall], runSpeaker(t, s, "n2", "check")
	match := remedy.says.FindStringSubmatchIndex(checked)
	if match == nil {
		t.Fatalf("check names no remedy:\n%s", checked)
	}
	script := string(remedy.says.ExpandString(nil, remedy.script, checked, match))
	if out, err := s.Output(withTimeout(ctx, t), "n2", "sh", "-ec",
		strings.ReplaceAll(script, "NETWORK", dropped.String())); err != nil {
		t.Fatalf("%s: %v %s", script, err, out)
	}
	waitUntilSeenAs(t, s, dropped, map[string]string{"walled-1": "far"})
}
