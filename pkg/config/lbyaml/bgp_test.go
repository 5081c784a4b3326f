package lbyaml

import (
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
)

const hostsWithRouter = `hosts: [192.0.2.1, 192.0.2.2]
bgp: [{localASN: 64512, addresses: [192.0.2.254], password: secret}]
vips:
- {address: 198.51.100.1, announce: [BGP], communities: ["64512:100"]}
- {address: 192.0.2.100}
`

func TestAHostFileMayNameRouters(t *testing.T) {
	file, err := ParseHostFile("lb.yaml", []byte(hostsWithRouter))
	if err != nil {
		t.Fatal(err)
	}
	if len(file.Peers) != 1 || file.Peers[0].Spec.LocalASN != 64512 || file.Passwords["bgp[0]"] != "secret" ||
		file.Peers[0].Spec.HoldSeconds != v1alpha1.DefaultHoldSeconds {
		t.Errorf("routers %+v, passwords %v", file.Peers, file.Passwords)
	}
	if routed := file.VIPs[1]; !routed.Spec.ByBGP() || routed.Spec.OnLAN() || len(routed.Spec.Communities) != 1 {
		t.Errorf("the VIP by BGP is %+v", routed.Spec)
	}
	if len(file.Order) != 1 || file.Order["192.0.2.100"] == nil {
		t.Errorf("the hosts elect holders of %v, want only the VIP on the LAN", file.Order)
	}
}

func TestAHostFileHasTheSettingsOfPoolsAndBGPPeers(t *testing.T) {
	file, err := ParseHostFile("lb.yaml", []byte(`hosts: [192.0.2.1]
bgp:
- {name: core, localASN: 64512, addresses: ["fe80::1%eth0"], gracefulRestart: false, password: secret}
- {localASN: 64512, addresses: [192.0.2.254], sourceInterface: lo}
vips:
- address: 198.51.100.1
  announce: [BGP]
  bgpPeers: [core]
  aggregate: {ipv4Length: 24}
  withdrawWithoutBackends: true
  frontends: [{port: 80, backends: {addresses: [192.0.2.9]}}]
`))
	if err != nil || len(file.Notes) > 0 {
		t.Fatal(err, file)
	}
	if core := file.Peers[0]; core.Name != "core" || *core.Spec.GracefulRestart || file.Passwords["core"] != "secret" ||
		file.Peers[1].Spec.SourceInterface != "lo" || file.Peers[1].Spec.GracefulRestart != nil {
		t.Errorf("routers %+v, passwords %v", file.Peers, file.Passwords)
	}
	if spec := file.VIPs[0].Spec; len(spec.BGPPeers) != 1 || spec.Aggregate.IPv4Length != 24 ||
		!spec.WithdrawWithoutBackends {
		t.Errorf("the VIP is %+v", spec)
	}
}

func TestMistakesAboutRoutersHaveRemedies(t *testing.T) {
	for _, test := range []struct{ old, new, want string }{
		{"localASN: 64512", "localASN: 65535", "line 2: bgp[0].localASN: ASN 65535 is reserved"},
		{"localASN: 64512", "asn: 1", "line 2: bgp[0].localASN: required field is missing"},
		{"192.0.2.254", "router", `line 2: bgp[0].addresses[0]: "router" is not an IP address`},
		{"password: secret", "nodeSelector: {}", "line 2: bgp[0].nodeSelector: this field is only supported in a Kubernetes cluster"},
		{`"64512:100"`, "no-export", `line 4: vips[0].communities[0]: "no-export" is not a valid BGP community`},
		{"announce: [BGP]", "announce: [BGP], hosts: [192.0.2.1]", "line 4: vips[0].hosts: the field \"hosts\" cannot be set for a BGP VIP"},
		{"192.0.2.254", "'fe80::1'", `bgp[0].addresses[0]: "fe80::1" is a link-local address without an interface`},
		{"192.0.2.254", "'2001:db8::1%eth0'", "is not a routable address"},
		{"password: secret", "sourceAddress: eth0", `bgp[0].sourceAddress: "eth0" is not an IP address`},
		{"password: secret", "sourceAddress: '2001:db8::1'", "2001:db8::1 is not in the same IP family"},
		{"password: secret", "sourceAddress: 192.0.2.1, sourceInterface: lo", "cannot be combined with sourceInterface"},
		{"password: secret", "sourceInterface: 192.0.2.0/24", "such as lo"},
		{"password: secret", "name: a}, {localASN: 1, name: a", `bgp[1].name: the name "a" is already used`},
		{"[BGP]", "[BGP], bgpPeers: [core]", `vips[0].bgpPeers[0]: the "bgp" list has no entry named "core"`},
		{"[BGP]", "[BGP], aggregate: {ipv4Length: 33}", "an integer from 0 to 32"},
		{"[BGP]", "[BGP], aggregate: {ipv4Length: 4}", "vips[0].aggregate: the aggregate route 192.0.0.0/4 includes 192.0.2.1"},
		{"bgp: [{localASN: 64512, addresses: [192.0.2.254], password: secret}]", "", "line 4: vips[0].announce: no BGP router is configured"},
	} {
		_, err := ParseHostFile("lb.yaml", []byte(strings.Replace(hostsWithRouter, test.old, test.new, 1)))
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("with %s: error %v, want %s", test.new, err, test.want)
		}
	}
}

// A mistake that affects only one router causes a note and no error, because the other VIPs and sessions can still
// work.
func TestAMistakeAboutOneRouterLeavesTheFileValid(t *testing.T) {
	for _, test := range []struct{ old, new, want string }{
		{"secret}]", "secret}, {localASN: 64521, addresses: [192.0.2.254]}]",
			"bgp[1].addresses[0]: 192.0.2.254 is also listed in bgp[0].addresses[0]"},
		{"secret}]", "secret}, {localASN: 1}, {localASN: 2}]", "bgp[2]: the default gateways are also listed in bgp[1]"},
		{"password: secret", "sourceAddress: 192.0.2.1", "sourceAddress: the source address 192.0.2.1 can belong to only one host"},
		{"192.0.2.100", "192.0.2.100, aggregate: {}", "vips[1].aggregate: this field has no effect on 192.0.2.100"},
		{"[BGP]", "[BGP], withdrawWithoutBackends: true", "withdrawWithoutBackends: this field has no effect on 198.51.100.1"},
		{"198.51.100.1", "192.0.2.254", "vips[0].address: no host will announce 192.0.2.254"},
	} {
		file, err := ParseHostFile("lb.yaml", []byte(strings.Replace(hostsWithRouter, test.old, test.new, 1)))
		if err != nil {
			t.Fatal(err)
		}
		// The other note is about the open ports.
		if len(file.Notes) != 2 || !strings.Contains(strings.Join(file.Notes, "\n"), test.want) {
			t.Errorf("with %s: notes %q, want %s", test.new, file.Notes, test.want)
		}
	}
}
