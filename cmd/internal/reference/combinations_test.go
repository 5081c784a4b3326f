package reference

import (
	"slices"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model/compat"
)

var settingNames = map[compat.Settings]string{
	compat.Masquerade:      "`Masquerade`",
	compat.Transparent:     "`Transparent`",
	compat.DSR:             "`Direct` or `Tunnel`",
	compat.ServiceProxy:    "`forwarding: ServiceProxy`",
	compat.NodeBackends:    "`Nodes` or `NodePort` backends",
	compat.StaticBackends:  "`Static` backends",
	compat.SourceHash:      "scheduler `sh`",
	compat.OtherScheduler:  "a scheduler other than `mh` and `sh`",
	compat.PortRange:       "a port range",
	compat.UDP:             "UDP",
	compat.Affinity:        "session affinity",
	compat.Local:           "`externalTrafficPolicy: Local`",
	compat.SourceRanges:    "source ranges",
	compat.ProxyProtocol:   "the PROXY protocol",
	compat.LastResort:      "`lastResort`",
	compat.InternalTraffic: "`internalTraffic: ServiceProxy`",
	compat.Egress:          "egress",
	compat.Gateway:         "a gateway",
	compat.ECMP:            "BGP with ECMP",
	compat.Shared:          "a VIP that namespaces share",
	compat.ConfigMap:       "a VIP from a ConfigMap",
	compat.NodePorts:       "`NodePort` backends",
	compat.Isolated:        "the isolated datapath",
}

func namesOf(settings compat.Settings) (names []string) {
	for one := compat.Settings(1); one < compat.All; one <<= 1 {
		if settings&one != 0 {
			names = append(names, settingNames[one])
		}
	}
	return names
}

func anyOf(settings compat.Settings) string {
	names := namesOf(settings)
	if len(names) > 2 {
		return "any of: " + strings.Join(names, "; ")
	}
	return strings.Join(names, ", or ")
}

func TestReferenceHasAllCombinations(t *testing.T) {
	if i := slices.Index(namesOf(compat.All), ""); i >= 0 {
		t.Fatalf("add setting %#x to settingNames", 1<<i)
	}
	all := namesOf(compat.All &^ compat.NodePorts) // NodeBackends already includes NodePorts
	page := "# Which settings work together\n\n<!-- make reference generates this page from pkg/model/compat. -->\n\n" +
		"Any two of these settings work together, unless a table below names them: " + strings.Join(all, ", ") + ".\n\n" +
		"The Service's condition gives the reason and the remedy for each pair that applies to it.\n"
	for verdict, heading := range []string{
		compat.Refused: "Refused\n\nThe setting in the first column does not apply. In `lb.yaml` the pair is an error.",
		compat.Warned: "Works with a warning\n\nThe Service's condition has the reason `NotAsWished`. " +
			"`kubectl fairlead why` and `test` show the warning, and `lb.yaml` gets a note.",
		compat.Noted: "Works with a loss\n\nThe message of the Service's condition names the loss.",
	} {
		columns := []string{"setting", "with", "effect"}
		if verdict == int(compat.Refused) {
			columns = columns[:2] // the heading states the effect
		}
		page += "\n## " + heading + "\n" + table(columns...)
		for _, rule := range compat.Table {
			if int(rule.Verdict) != verdict {
				continue
			}
			with := anyOf(rule.With)
			if rule.If != 0 {
				with += ". Only together with " + strings.Join(namesOf(rule.If), " and ")
			}
			if rule.Unless != 0 {
				with += ". Except with " + anyOf(rule.Unless)
			}
			cells := []string{anyOf(rule.Setting), with, rule.Why.For().Sentence()}
			page += row(cells[:len(columns)]...)
		}
	}
	if strings.Contains(page, "%s") {
		t.Fatalf("a message has a placeholder for the value of a Service:\n%s", page)
	}
	checkFile(t, top+"/docs/reference/combinations.md", page)
}
