package reference

import (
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

func TestReferenceHasAllCombinations(t *testing.T) {
	names := func(settings compat.Settings, between string) string {
		var out []string
		for one := compat.Settings(1); one < compat.All; one <<= 1 {
			if settingNames[one] == "" {
				t.Fatalf("add setting %#x to settingNames", one)
			}
			if settings&one != 0 {
				out = append(out, settingNames[one])
			}
		}
		return strings.Join(out, between)
	}
	page := "# Which settings work together\n\n<!-- make reference generates this page from pkg/model/compat. -->\n\n" +
		"Any two of these settings work together, unless a table below names them: " + names(compat.All, ", ") + ".\n"
	for verdict, heading := range []string{
		compat.Refused: "Refused\n\nThe setting in the first column does not apply. In `lb.yaml` the pair is an error.",
		compat.Warned: "Works with a warning\n\nThe Service's condition has the reason `NotAsWished`. " +
			"`kubectl fairlead why` and `test` show the warning, and `lb.yaml` gets a note.",
		compat.Noted: "Works with a loss\n\nThe message of the Service's condition names the loss.",
	} {
		page += "\n## " + heading + "\n" + table("setting", "with", "only with", "except with", "why", "remedy")
		for _, rule := range compat.Table {
			if int(rule.Verdict) == verdict {
				page += row(names(rule.Setting, " or "), names(rule.With, " or "), names(rule.If, " and "), names(rule.Unless, " or "),
					rule.Why.Sentence, rule.Why.Remedy)
			}
		}
	}
	checkFile(t, top+"/docs/reference/combinations.md", strings.ReplaceAll(page, "%s", "…"))
}
