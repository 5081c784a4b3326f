package main

import (
	"strings"
	"testing"

	"github.com/fairlead/fairlead/pkg/standalone"
)

func TestStatusBlamesTheSameNameAndNotThePort(t *testing.T) {
	for _, sameName := range []bool{true, false} {
		status := standalone.Status{Port: 7476, Valid: true, Hosts: []standalone.HostStatus{{Address: "192.0.2.2", SameName: sameName}}}
		var out strings.Builder
		if err := writeStatus(&out, status); err != nil {
			t.Fatal(err)
		}
		blamesName, blamesPort := strings.Contains(out.String(), "name of this host"), strings.Contains(out.String(), "UDP port")
		if blamesName != sameName || blamesPort == sameName {
			t.Errorf("with SameName %v the status is\n%s", sameName, &out)
		}
		if err := checkNamesDiffer(status); (err != nil) != sameName {
			t.Errorf("with SameName %v the error is %v", sameName, err)
		}
	}
}
