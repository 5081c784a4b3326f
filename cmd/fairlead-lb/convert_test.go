package main

import (
	"os"
	"strings"
	"testing"
)

func TestConvertTellsItsInputsApart(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"lb1":         "include *.inc\n",
		"web.inc":     "vrrp_instance web { virtual_ipaddress { 192.0.2.100/24 } }\n",
		"routes.conf": "include web.inc\nstatic_routes { }\n",
		"alive":       "instances: []\n",
		"haproxy.cfg": "frontend api\n  bind *:4300\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct{ args, output, failure string }{
		{"lb1 lb1 --hosts 192.0.2.1,192.0.2.2", "address: 192.0.2.100/24", ""},
		{"routes.conf --hosts 192.0.2.1", "address: 192.0.2.100/24", "routes.conf, line 2: static_routes"},
		{"lb1", "", "Set --hosts"},
		{"lb1 --hosts lb1", "", `"lb1" is not an IP address`},
		{"lb1 --config-ids a,b", "", "--config-ids has 2 names"},
		{"lb1 alive", "", "alive does not look like a keepalived.conf"},
		{"alive", "", "instances: the list is empty"},
		{"haproxy.cfg", "", `to the field "controlPlane"`},
		{"", "", "no file to convert"},
	} {
		out, err := run(t, strings.Fields("convert "+c.args)...)
		if !strings.Contains(out, c.output) {
			t.Errorf("%s: the output lacks %q:\n%s", c.args, c.output, out)
		}
		if c.failure == "" && err == nil {
			continue
		}
		if c.failure == "" || err == nil || !strings.Contains(err.Error(), c.failure) {
			t.Errorf("%s: got error %v, want %q", c.args, err, c.failure)
		}
	}
}
