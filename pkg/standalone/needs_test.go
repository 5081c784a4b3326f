package standalone

import (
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
