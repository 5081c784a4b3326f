package nftables

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fairlead/fairlead/pkg/datapath/netnstest"
	"github.com/fairlead/fairlead/pkg/model"
)

func TestKernelTraceNamesTheRuleThatDrops(t *testing.T) {
	netnstest.Enter(t)
	if out, err := exec.Command("nft", `table inet site {
		chain deep { meta mark 1 tcp dport 81 reject with tcp reset; }
		chain in { type filter hook input priority 0; policy drop; ct state new meta mark set 1; jump deep; tcp dport != 82 accept; }
	}`).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	listener, err := net.Listen("tcp", ":80")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	servers := []netip.Addr{netip.MustParseAddr("127.0.0.2"), netip.IPv6Loopback()}
	trace, err := StartTrace("", servers, servers[1:])
	if errors.Is(err, ErrNoTrace) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	for _, to := range []string{"127.0.0.2:80", "127.0.0.2:81", "127.0.0.3:81"} { // accepted or refused
		if conn, err := net.DialTimeout("tcp", to, time.Minute); err == nil {
			defer conn.Close()
		}
	}
	// the packets to this port are dropped
	if conn, err := net.DialTimeout("tcp", "[::1]:82", 300*time.Millisecond); err == nil {
		defer conn.Close()
	}
	tracked, all, err := ConntrackEntries(servers[:1], 1000)
	tracked = slices.DeleteFunc(tracked, func(t model.ConntrackEntry) bool { return t.Progress != model.ProgressCompleted })
	if !all || err != nil || len(tracked) != 1 || tracked[0].To.Port != 80 {
		t.Errorf("conntrack has %+v, all %v, error %v", tracked, all, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	traced, err := trace.Follow(ctx)
	var got []string
	for _, packet := range traced {
		got = append(got, strings.TrimSpace(fmt.Sprint(packet.Stage, " ", packet.To, " ", packet.Rule.Chain)))
	}
	for event, want := range map[string]bool{
		"left 127.0.0.2:80": true, "arrived 127.0.0.2:80": true, "dropped 127.0.0.2:81 deep": true, "dropped [::1]:82 in": true,
		"arrived 127.0.0.3:81": false,
	} {
		if slices.Contains(got, event) != want || err != nil {
			t.Errorf("want %q: %v; error %v in %q", event, want, err, got)
		}
	}
	if out, _ := exec.Command("nft", "list tables").CombinedOutput(); string(out) != "table inet site\n" {
		t.Errorf("the tables after the trace are %q", out)
	}
}

func TestATruncatedEventOfATraceIsIgnored(t *testing.T) {
	if event := (&Trace{}).parseEvent([]byte{1}); event.Stage != "" {
		t.Errorf("the event has the stage %q", event.Stage)
	}
}

func TestARouteProbeIsTraced(t *testing.T) {
	header := []byte{0x45, 0, 0, 28, 0, 0, 0, 0, 5, model.RouteProbeProtocol, 0, 0, 192, 0, 2, 1, 198, 51, 100, 1}
	if got := parseHeaders(header, make([]byte, 8)); !got.RouteProbe || got.To.Addr() != netip.MustParseAddr("198.51.100.1") {
		t.Errorf("got %+v, want a route probe for 198.51.100.1", got)
	}
}
