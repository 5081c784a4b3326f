package main

import (
	"context"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/fairlead/fairlead/pkg/standalone"
)

func TestStatusBlamesTheSameNameAndNotThePort(t *testing.T) {
	for _, sameName := range []bool{true, false} {
		status := standalone.Status{Port: 7476, Valid: true, Hosts: []standalone.HostStatus{{Address: "192.0.2.2", SameName: sameName}}}
		var out strings.Builder
		if err := writeStatus(&out, status); err != nil {
			t.Fatal(err)
		}
		blamesName, blamesPort := strings.Contains(out.String(), "same hostname"), strings.Contains(out.String(), "UDP port")
		if blamesName != sameName || blamesPort == sameName {
			t.Errorf("with SameName %v the status is\n%s", sameName, &out)
		}
		if err := checkNamesDiffer(status); (err != nil) != sameName {
			t.Errorf("with SameName %v the error is %v", sameName, err)
		}
	}
}

func TestStatusFailsForTheSameName(t *testing.T) {
	dir := t.TempDir()
	status := standalone.Status{Valid: true, Hosts: []standalone.HostStatus{{Address: "192.0.2.2", SameName: true}}}
	control := standalone.Control{Status: func() standalone.Status { return status }}
	go func() { _ = control.Serve(t.Context(), dir) }() // the wait below fails without a server
	answers := func(ctx context.Context) (bool, error) {
		_, err := standalone.AskStatus(ctx, dir)
		return err == nil, nil
	}
	if err := wait.PollUntilContextTimeout(t.Context(), 10*time.Millisecond, time.Minute, true, answers); err != nil {
		t.Fatal(err)
	}
	if _, err := run(t, "status", "--state-dir", dir); err == nil || !strings.Contains(err.Error(), "192.0.2.2 has the same hostname") {
		t.Errorf("status ends with the error %v", err)
	}
}
