package sysctl

import (
	"strings"
	"testing"
)

func TestForwardingDoesNotChangeWhoAcceptsAdvertisements(t *testing.T) {
	// Only eth0 and eth2.100 have advertised routes.
	interfaces := []struct{ name, accepts, forwards string }{
		{"default", "1", "0"}, {"eth0", "1", "0"}, {"eth2.100", "1", "1"}, {"early", "1", "0"}, {"other", "1", "0"}, {"static", "0", "0"},
	}
	for name, test := range map[string]struct{ only, raised string }{
		"all interfaces forward":               {"", "eth0 early other"},
		"a VIP comes before the advertisement": {"early", "eth0 early"},
		"a VIP is on a static interface":       {"static", "eth0"},
		"a VIP is on a router's interface":     {"eth2.100", ""},
	} {
		content := kernelDefaults()
		for _, item := range interfaces {
			conf := "ipv6/conf/" + item.name
			content[conf+"/accept_ra"], content[conf+"/forwarding"] = item.accepts, item.forwards
			content[conf+"/disable_ipv6"], content[conf+"/proxy_ndp"] = "0", "0"
			content["ipv6/neigh/"+item.name+"/proxy_delay"] = "80"
		}
		s := sysctls(t, content)
		var err error
		if test.only == "" {
			_, err = s.Apply()
		} else {
			err = s.EnableProxyNDP(test.only)
		}
		var raised []string
		for _, item := range interfaces {
			if mustRead(t, s, "ipv6/conf/"+item.name+"/accept_ra") == "2" {
				raised = append(raised, item.name)
			}
		}
		if got := strings.Join(raised, " "); got != test.raised || err != nil {
			t.Errorf("%s: accept_ra=2 on %q, want %q (error %v)", name, got, test.raised, err)
		}
	}
}
