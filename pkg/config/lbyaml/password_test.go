package lbyaml

import (
	"strings"
	"testing"
)

// withPeer returns an lb.yaml whose "bgp" list consists of the given lines.
func withPeer(lines string) []byte {
	return []byte("hosts: [192.0.2.1]\nvips: [{address: 198.51.100.1, announce: [BGP]}]\nbgp:\n" + lines + "\n")
}

func TestNoErrorRepeatsAPassword(t *testing.T) {
	const peer = "- localASN: 64512\n  "
	for lines, named := range map[string]string{
		peer + "password: Secret`x":                       "bgp[0].password",
		peer + "password: \u201cSecret\u201d":             "bgp[0].password",
		peer + "password: \"Secret\xfc\"":                 "bgp[0].password",
		peer + "password: [Secret]":                       "bgp[0].password",
		peer + "password: *Secret":                        "line 5",
		peer + "password: \"Secret":                       "line 5",
		peer + "password:Secret":                          "line 5",
		peer + "pasword: Secret":                          "bgp[0].pasword",
		peer + "  password: Secret":                       "line 5",
		peer + "  password:Secret":                        "bgp[0].localASN",
		peer + "name: |\n    x\n    password: Secret":     "bgp[0].name",
		peer + "addresses:\n  - password Secret":          "bgp[0].addresses[0]",
		"- localASN: 64512\npassword: Secret":             "line 5: password",
		"- password Secret":                               "bgp[0]",
		"- {localASN: 64512, password:Secret}":            "bgp[0].password",
		"- {localASN: 64512, password: a,Secret,Secret}":  "bgp[0].password",
		"- {localASN: 64512, password: Secret, bdf: yes}": "bgp[0].bdf",
		"- {localASN: 64512, password: Secret, bdf: }":    "bgp[0].bdf",
		peer + "\n---\nvips:\n- address: 192.0.2.9\n  priorities:\n    password: Secret": "priorities.password",
	} {
		_, err := ParseHostFile("lb.yaml", withPeer(lines))
		if err == nil || strings.Contains(err.Error(), "Secret") || !strings.Contains(err.Error(), named) {
			t.Errorf("%q: error %v, want one with %s and without the password", lines, err, named)
		}
	}
}
