package keepalived

import (
	"strings"
	"testing"
)

func TestNoMessageRepeatsAPassword(t *testing.T) {
	for _, settings := range []string{
		"authentication {\nauth_pass Secret\n}",
		"authentication { auth_type PASS auth_pass Secret }",
		"authentication {\nauth_pass a}Secret\n}",
		"auth_pass=Secret",
		"auth_pass a{Secret",
		"unicast_peer {\n192.0.2.2\nauth_pass Secret\n}",
		"virtual_ipaddress { 192.0.2.101 auth_pass Secret }",
		"$KEY=Secret\nunicast_peer {\nauth_pass $KEY\n}",
	} {
		got := render(singleFileInput(instanceWith(settings)))
		if strings.Contains(got, "Secret") || !strings.Contains(got, "address: 192.0.2.100") {
			t.Errorf("%q: want the VIP without the password, got\n%s", settings, got)
		}
	}
}
