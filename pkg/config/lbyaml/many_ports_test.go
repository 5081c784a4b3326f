package lbyaml

import (
	"fmt"
	"strings"
	"testing"
)

func fileWithFrontends(frontends ...string) []byte {
	text := []byte("hosts: [192.0.2.1]\nvips:\n- address: 192.0.2.100\n  frontends:\n")
	for _, fields := range frontends {
		text = fmt.Appendf(text, "  - {%s, backends: {addresses: [192.0.2.3]}}\n", fields)
	}
	return text
}

func TestOverlapsAreFoundInAnyOrder(t *testing.T) {
	_, err := ParseHostFile("lb.yaml", fileWithFrontends(
		"port: 190", "port: 150, protocol: UDP", "port: 100, endPort: 200", "port: 110, endPort: 120", "port: 201", "port: 99"))
	for _, want := range []string{"frontends[2]: 100-200/TCP overlaps 190/TCP", "frontends[3]: 110-120/TCP overlaps 100-200/TCP"} {
		if err == nil || !strings.Contains(err.Error(), want) || strings.Count(err.Error(), "overlaps") != 2 {
			t.Errorf("got error %v, want two overlaps, including %q", err, want)
		}
	}
}

func TestTheWorkOfACheckGrowsLinearlyWithThePorts(t *testing.T) {
	allocations := func(ports int) float64 {
		var frontends []string
		for i := range ports {
			frontends = append(frontends, fmt.Sprint("port: ", 10_000+i))
		}
		file := fileWithFrontends(frontends...)
		return testing.AllocsPerRun(1, func() {
			if _, err := ParseHostFile("lb.yaml", file); err != nil {
				t.Fatal(err)
			}
		})
	}
	if few, many := allocations(50), allocations(500); many > 12*few {
		t.Errorf("50 ports need %.0f allocations, and 500 ports %.0f", few, many)
	}
}
