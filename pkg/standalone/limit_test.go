package standalone

import (
	"fmt"
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// listOf returns a list of addresses in one line.
func listOf(first, count int) string {
	entries := make([]string, count)
	for i := range entries {
		entries[i] = fmt.Sprintf("%d.1.%d.%d", first, i/200, i%200+1)
	}
	return "[" + strings.Join(entries, ", ") + "]"
}

func TestTheLimitsAreOnTheWholeFile(t *testing.T) {
	document := "---\nvips:\n- {address: 192.0.2.9, frontends: [&f {port: 80, backends: {addresses: " +
		listOf(10, 100) + "}}" + strings.Repeat(", *f", 400) + "]}\n"
	for want, text := range map[string]string{
		"after YAML aliases":                    "hosts: [192.0.2.1]\n" + strings.Repeat(document, 20),
		"host addresses (4001) and VIPs (1000)": "hosts: " + listOf(10, 4001) + "\ncontrolPlane: " + listOf(11, 1000),
	} {
		if _, err := parse("lb.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.200v, want %q", err, want)
		}
	}
}

func TestAnEndlessFileIsRefused(t *testing.T) {
	if _, err := Read("/dev/zero"); err == nil || !strings.HasSuffix(err.Error(), "limit is 4 MiB") {
		t.Error(err)
	}
}

func TestNotesOfAnAliveYAMLNameItsFields(t *testing.T) {
	content, err := parse("alive.yaml", []byte("\n\ninstances:\n- vip: {vip: 192.0.2.9, peer: [192.0.2.1]}"))
	if err != nil {
		t.Fatal(err)
	}
	if len(content.Notes) != 1 || !strings.HasPrefix(content.Notes[0], "alive.yaml, line 4: instances[0].ipvs") {
		t.Errorf("%q", content.Notes)
	}
}

func TestFileWithTooManyVIPsIsRefused(t *testing.T) {
	text := "hosts: [192.0.2.1]\nvips:\n"
	for i := range lbyaml.MostVIPs {
		text += fmt.Sprintf("- {address: 192.0.%d.%d}\n", 10+i/200, i%200+1)
	}
	if _, err := parse("lb.yaml", []byte(text)); err != nil {
		t.Errorf("%d VIPs are refused: %v", lbyaml.MostVIPs, err)
	}
	_, err := parse("lb.yaml", []byte(text+"- {address: 192.0.99.1}\n"))
	if err == nil || !strings.Contains(err.Error(), "lb.yaml: the file has 2001 VIPs") {
		t.Errorf("the error about too many VIPs is: %v", err)
	}
}
