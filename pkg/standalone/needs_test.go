package standalone

import (
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/model"
)

func fileWithVIP(t *testing.T, vip string) *Content {
	t.Helper()
	content, err := parse("lb.yaml", []byte(`{hosts: ["192.0.2.1,2001:db8::1", "192.0.2.2,2001:db8::2"], vips: [{`+vip+`}]}`))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestAFileNeedsOnlyWhatItsVIPsUse(t *testing.T) {
	const v4, v6, frontend = `address: 192.0.2.9`, `address: "2001:db8::9"`, `, frontends: [{port: 80, backends: {kind: Nodes}`
	for vip, want := range map[string]model.Needs{
		v4:                                       {},
		v6:                                       {},
		v4 + ", openPorts: false":                {Conntrack: true},
		v4 + frontend + "}]":                     {Conntrack: true, IPVS: true, IPVSConntrack: true, Forward4: true},
		v6 + frontend + "}]":                     {Conntrack: true, IPVS: true, IPVSConntrack: true, Forward6: true},
		v4 + frontend + ", forwarding: Direct}]": {Conntrack: true, IPVS: true, IPVSConntrack: true},

		v4 + ", frontends: [{port: 80, forwarding: Direct, backends: {addresses: [192.0.2.2]}}]": {Conntrack: true, IPVS: true},
	} {
		if got := fileWithVIP(t, vip).needsOf(firstHost); got != want {
			t.Errorf("%s needs %+v, want %+v", vip, got, want)
		}
	}
}

func TestAReloadNeedsOnlyTheModulesThatAVIPDidNotNeedBefore(t *testing.T) {
	const v4, v6, backends = `address: 192.0.2.9`, `address: "2001:db8::9"`, `, frontends: [{port: 80, backends: {kind: Nodes}`
	running := fileWithVIP(t, v4+backends+", scheduler: lc}]")
	for vip, want := range map[string]string{
		v4: "",
		v4 + backends + ", scheduler: lc, sourceRanges: [10.0.0.0/8]}]":                                         "",
		v6 + backends + ", scheduler: lc}]":                                                                     "ip_vs_lc",
		v4 + backends + "}]":                                                                                    "ip_vs_mh",
		v4 + ", hosts: [192.0.2.2]" + backends + "}]":                                                           "",
		v4 + backends + ", scheduler: lc, forwarding: Direct}]":                                                 "dummy",
		v4 + backends + ", scheduler: lc, forwarding: Tunnel}]":                                                 "dummy ipip",
		v6 + backends + ", forwarding: Tunnel}]":                                                                "dummy ip6_tunnel ip_vs_mh",
		v4 + ", frontends: [{port: 80, scheduler: lc, forwarding: Tunnel, backends: {addresses: [192.0.2.2]}}]": "",
	} {
		if got := strings.Join(fileWithVIP(t, vip).AddedModules(running, firstHost), " "); got != want {
			t.Errorf("%s adds the modules %q, want %q", vip, got, want)
		}
	}
	if got := strings.Join(read(t, working).AddedModules(running, firstHost), " "); got != "dummy ip_vs_mh" {
		t.Errorf("a VIP for BGP adds the modules %q", got)
	}
}
