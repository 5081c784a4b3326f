package keepalived

import (
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestAnAliveYAMLMeansTheSameInAllForms rewrites the example in other YAML styles, and expects the same result.
func TestAnAliveYAMLMeansTheSameInAllForms(t *testing.T) {
	text, err := os.ReadFile("testdata/alive/alive.yaml")
	if err != nil {
		t.Fatal(err)
	}
	want, err := os.ReadFile("testdata/alive/lb.yaml")
	if err != nil {
		t.Fatal(err)
	}
	const server = "delay_loop 10\n        lb_algo rr\n        lb_kind NAT\n        protocol TCP\n"
	const check = "TCP_CHECK {\n          connect_timeout 10\n          connect_port 1936\n        }\n"
	for name, pairs := range map[string][]string{
		"a check in one line":             {check, "TCP_CHECK { connect_timeout 10 connect_port 1936 }\n"},
		"a server in one line":            {server, "delay_loop 10 lb_algo rr lb_kind NAT protocol TCP\n"},
		"a quoted check":                  {"|\n        " + check, `"TCP_CHECK { connect_timeout 10 connect_port 1936 }"` + "\n"},
		"a folded check":                  {"raw_check: |", "raw_check: >"},
		"folded texts with comments":      {"server_config: |", "server_config: >-", "delay_loop 10", "delay_loop 10 # s"},
		"tabs and no-break spaces inside": {"connect_port 1936", "connect_port\u00a01936", "lb_algo rr", "lb_algo\trr"},
		"upper case":                      {"lb_algo rr", "lb_algo RR"},
		"a second document":               {"- vip:\n    vip: 2001", "...\n---\ninstances:\n- vip:\n    vip: 2001"},
		"line ends of Windows":            {"\n", "\r\n"},
		"line ends of old Macs":           {"\n", "\r", "raw_check: |", "raw_check: >"},
		"numbers in quotes":               {"port: 80", `port: "80"`, `"vip-1"`, "vip-1"},
	} {
		t.Run(name, func(t *testing.T) {
			changed := strings.NewReplacer(pairs...).Replace(string(text))
			if changed == string(text) {
				t.Fatal("the example has nothing to replace")
			}
			lb, _, err := Alive("alive.yaml", []byte(changed))
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(string(want), string(lb)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestWordsWithoutMeaningForTheBalancingArePassedOver(t *testing.T) {
	plain, _, err := Alive("alive.yaml", []byte(aliveYAMLWithPort("", "\n        TCP_CHECK {\n        }")))
	if err != nil {
		t.Fatal(err)
	}
	for _, word := range []string{"nat_mask 255.255.255.0", "ha_suspend", "smtp_alert",
		"smtp_alert yes", "snmp_name web", "ip_family inet", "weight 1", "log_all_failures on"} {
		keyword, _, _ := strings.Cut(word, " ")
		for _, text := range []string{
			aliveYAMLWithPort("\n        "+word, "\n        TCP_CHECK {\n        }"),
			aliveYAMLWithPort("", "\n        "+word+" TCP_CHECK { "+word+" }"),
		} {
			lb, notes, err := Alive("alive.yaml", []byte(text))
			if err != nil || string(lb) != string(plain) {
				t.Errorf("%s: error %v, result\n%s", word, err, lb)
			}
			if len(notes) != 1 || !strings.HasPrefix(notes[0], "alive.yaml: "+keyword+": ignored because ") {
				t.Errorf("%s: notes %q", word, notes)
			}
		}
	}
}

func TestBothFilesReadARealServerAlike(t *testing.T) {
	const server = "uthreshold 100\nHTTP_GET {\nurl {\npath /\nstatus_code 200\nstatus_code 301\n}\n}"
	fromConf := convert(t, instanceWith("")+"virtual_server 192.0.2.100 80 {\nreal_server 192.0.2.20 80 {\n"+server+"\n}\n}").YAML
	fromAlive, _, err := Alive("alive.yaml", []byte(aliveYAMLWithPort("", "\n        "+strings.ReplaceAll(server, "\n", " "))))
	if err != nil {
		t.Fatal(err)
	}
	for _, lb := range []string{string(fromConf), string(fromAlive)} {
		if !strings.Contains(lb, `expectedCodes: ["200", "301"]`) || !strings.Contains(lb, "maxConnections: 100") {
			t.Errorf("got\n%s", lb)
		}
	}
}
