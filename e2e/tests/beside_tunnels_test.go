package tests

import (
	"regexp"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/e2e/cluster"
	"github.com/fairlead/fairlead/e2e/scenario"
)

// tunnelRemedies turn what check says about a trial into a script, for each firewall.
var tunnelRemedies = map[string]struct {
	says   *regexp.Regexp
	script string
}{
	cluster.UFW: {
		regexp.MustCompile(`ufw: put '(.*?)' before COMMIT in (\S+), and run (ufw reload)`),
		`sed -i 's|^COMMIT|$1\nCOMMIT|' $2; $3;`,
	},
	cluster.Firewalld: {
		regexp.MustCompile(`firewalld: set (IPv6_rpfilter)=(\w+) in (\S+), and run (firewall-cmd --reload)`),
		`sed -i 's/^$1=.*/$1=$2/' $3; $4;`,
	},
}

// TestNeighbourTunnels has ufw or firewalld on all nodes, opened for the VIPs. ufw drops unwrapped packets of
// both families, and firewalld those of IPv6. The test follows the remedies of check.
func TestNeighbourTunnels(t *testing.T) {
	s, _ := connect(t)
	nodes := nodesWith(t, s, "--firewall", hasFirewall)
	s.TemporaryPool(t, transparent, scenario.OnNodes("n1"))
	addresses := webService(t, s, "walled", "n2")
	for _, node := range nodes {
		followRemedy(t, s, node, addresses)
	}
	for _, addr := range addresses {
		seen := "n1"
		if nodes[1].Firewall == cluster.Firewalld && addr.Is4() {
			seen = "far"
		}
		waitUntilSeenAs(t, s, addr, map[string]string{"walled-1": seen})
	}
	remedy, script := tunnelRemedies[nodes[1].Firewall], ""
	for _, addr := range addresses {
		if nodes[1].Firewall == cluster.UFW || addr.Is6() {
			waitForWhy(withTimeout(t.Context(), t), t, addr.String(), "n2: its pods do not see clients")
		}
	}
	checked := strings.Join(strings.Fields(runSpeaker(t, s, "n2", "check")), " ")
	for _, match := range remedy.says.FindAllStringSubmatchIndex(checked, -1) {
		line := string(remedy.says.ExpandString(nil, remedy.script, checked, match))
		vip := addresses[0]
		if strings.Contains(line, "ip6tnl0") {
			vip = addresses[len(addresses)-1]
		}
		script += strings.ReplaceAll(line, "NETWORK", vip.String())
	}
	if out, err := s.Output(withTimeout(t.Context(), t), "n2", "sh", "-ec", script); err != nil || script == "" {
		t.Fatalf("the remedy %q fails: %v %s\ncheck says: %s", script, err, out, checked)
	}
	for _, addr := range addresses {
		waitUntilSeenAs(t, s, addr, map[string]string{"walled-1": "far"})
	}
}
