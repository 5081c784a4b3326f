package lbyaml

import (
	"fmt"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/model/compat"
)

func TestAFileNamesIgnoredFieldsAndLosses(t *testing.T) {
	file, err := ParseHostFile("lb.yaml", []byte(`{hosts: [192.0.2.1], vips: [{address: 192.0.2.10, maxAnnouncers: 1, untrustedTenants: true,
  frontends: [{port: 80, endPort: 90, protocol: UDP, affinitySeconds: 9, internalTraffic: ServiceProxy, backends: {addresses: [192.0.2.20]}}]}]}`))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"maxAnnouncers", "untrustedTenants", "internalTraffic", "as well as its UDP flows"} {
		if !strings.Contains(strings.Join(file.Notes, "\n"), want) {
			t.Errorf("no note has %q: %q", want, file.Notes)
		}
	}
}

func TestAFileRefusesWhatTheTableRefuses(t *testing.T) {
	fields := []string{"endPort: 90", "proxyProtocol: v2", "affinitySeconds: 9", "scheduler: sh", "forwarding: Direct", "sourceRanges: [10.0.0.0/8]"}
	for _, backends := range []string{"kind: Nodes", "kind: Static, addresses: [192.0.2.20]"} {
		for i, first := range fields {
			for _, second := range fields[:i] {
				text := fmt.Sprintf("{port: 80, backends: {%s}, %s, %s}", backends, first, second)
				var frontend v1alpha1.Frontend
				if err := yaml.Unmarshal([]byte(text), &frontend); err != nil {
					t.Fatal(err)
				}
				_, err := ParseHostFile("lb.yaml", []byte("{hosts: [192.0.2.1], vips: [{address: 192.0.2.10, frontends: ["+text+"]}]}"))
				if refusal := compat.Of(&frontend).Incompatibility(compat.All); refusal.Found() != (err != nil) {
					t.Errorf("%s: the table says %q, and the file %v", text, refusal, err)
				}
				for _, rule := range compat.Of(&frontend).Rules(compat.Refused) {
					if rule.InFile.Field == "" || rule.InFile.Remedy == "" {
						t.Errorf("%s: the rule %q needs InFile", text, rule.Why.Sentence)
					}
				}
			}
		}
	}
}
