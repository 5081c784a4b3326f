package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/standalone"
)

func TestStatusShowsChecksAndBackends(t *testing.T) {
	status := standalone.Status{Valid: true, VIPs: []standalone.VIPStatus{{
		Address: "192.0.2.10", Holder: "lb1", Failing: "the cause",
		HostChecks:  []standalone.HostChecksStatus{{Host: "lb1", Priority: 99, Health: standalone.Down, Reason: "check web fails"}},
		BackendList: []standalone.BackendStatus{{Port: 80, Protocol: "TCP", Backend: "192.0.2.20:80", Health: standalone.Up, OpenConnections: 3}},
	}}}
	var out strings.Builder
	if err := writeStatus(&out, status); err != nil {
		t.Fatal(err)
	}
	for _, row := range []string{"192.0.2.10 lb1 99 down: check web fails", "192.0.2.10 80/TCP 192.0.2.20:80 0 3 up"} {
		if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), row) {
			t.Errorf("no row %q in:\n%s", row, &out)
		}
	}
	if err := checkAllHealthy(status); fmt.Sprint(err) != "1 of 1 VIPs are failing health checks. VIP 192.0.2.10: the cause" {
		t.Errorf("got error %v", err)
	}
}

func TestACommandThatCannotRunFailsTheStatus(t *testing.T) {
	if err := checkAllHealthy(standalone.Status{CommandErrors: []string{"the cause"}}); fmt.Sprint(err) != "the cause" {
		t.Errorf("got error %v", err)
	}
}

func TestSystemdWaitsUntilTheHostIsReady(t *testing.T) {
	if !strings.Contains(unit, "\nType=notify\n") {
		t.Error("the unit does not wait")
	}
	socket := fmt.Sprintf("@fairlead-lb-test-%d", os.Getpid())
	systemd, err := net.ListenPacket("unixgram", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	asked := 0
	t.Setenv("NOTIFY_SOCKET", socket)
	err = reportReadiness(t.Context(), func() error {
		asked++
		if asked < 3 {
			return errors.New("not yet")
		}
		return nil
	})
	if err != nil || asked != 3 {
		t.Fatalf("asked %d times, error %v", asked, err)
	}
	systemd.SetDeadline(time.Now().Add(time.Minute))
	message := make([]byte, 100)
	if n, _, err := systemd.ReadFrom(message); err != nil || string(message[:n]) != "READY=1" {
		t.Errorf("message %q, error %v", message, err)
	}
}
