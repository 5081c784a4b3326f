package setup

import (
	"testing"

	"github.com/fairlead/fairlead/pkg/datapath/firewall"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestTheStateOfLaterPacketsFollowsTheSysctls(t *testing.T) {
	const tracks, loose = "ipv4/vs/conntrack", "netfilter/nf_conntrack_tcp_loose"
	for name, test := range map[string]struct {
		sysctls     map[string]string
		masquerades bool
		want        firewall.LaterState
	}{
		"no module is loaded":        {nil, false, firewall.LaterNew},
		"only DSR":                   {map[string]string{tracks: "0", loose: "1"}, false, firewall.LaterNew},
		"a new masqueraded port":     {map[string]string{tracks: "0"}, true, firewall.LaterUntracked},
		"a removed masqueraded port": {map[string]string{tracks: "1"}, false, firewall.LaterUntracked},
		"strict conntrack":           {map[string]string{tracks: "0", loose: "0"}, false, firewall.LaterUntracked},
	} {
		node := &Node{ProcSysNet: t.TempDir(), Table: StandaloneTable}
		writeFiles(t, node.ProcSysNet, test.sysctls)
		layers := &Layers{node: node, standaloneNeeds: model.Needs{IPVS: true, IPVSConntrack: test.masquerades}}
		if got := layers.conntrackStateAfterSYN(); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}
