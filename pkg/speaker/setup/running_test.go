package setup

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestOnlyAServingProcessOfThisNetworkCounts(t *testing.T) {
	program := &cobra.Command{Use: "fairlead-speaker", Args: cobra.NoArgs}
	program.Flags().String("node-name", "", "")
	program.AddCommand(&cobra.Command{Use: "relay"}, &cobra.Command{Use: "cleanup"})
	for _, test := range []struct {
		line, network string
		counts        bool
	}{
		{"/usr/local/bin/fairlead-speaker --node-name=n1 --a-retired-flag=1", "own", true},
		{"fairlead-speaker --node-name relay", "own", true},
		{"fairlead-speaker --node-name=n2", "other", false},
		{"fairlead-speaker relay", "own", false},
		{"fairlead-speaker cleanup", "own", false},
		{"fairlead-lb", "own", false},
		{"less fairlead-speaker", "own", false},
	} {
		proc := t.TempDir()
		if err := errors.Join(
			os.MkdirAll(proc+"/self/ns", 0o755), os.Symlink("own", proc+"/self/ns/net"),
			os.MkdirAll(proc+"/42/ns", 0o755), os.Symlink(test.network, proc+"/42/ns/net"),
			os.WriteFile(proc+"/42/cmdline", []byte(strings.ReplaceAll(test.line+" ", " ", "\x00")), 0o644),
		); err != nil {
			t.Fatal(err)
		}
		if sign := findProcess(proc, program); (sign == "process 42") != test.counts {
			t.Errorf("%q in the %s network: found %q", test.line, test.network, sign)
		}
	}
}

func TestTheStateDirectoryShowsOnlyALivingProgram(t *testing.T) {
	n := &Node{StateDir: filepath.Join(t.TempDir(), "run")}
	want := func(sign string) {
		t.Helper()
		if got := n.findLockOrSocket(); !strings.HasPrefix(got, sign) || sign == "" && got != "" {
			t.Errorf("found %q, want %q", got, sign)
		}
	}
	want("")
	lock := n.lock()
	want("it holds a lock")
	_ = lock.Close()
	want("")
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: filepath.Join(n.StateDir, "socket")})
	if err != nil {
		t.Fatal(err)
	}
	want("it listens on")
	listener.SetUnlinkOnClose(false) // leave the socket file behind, as a killed process would
	_ = listener.Close()
	want("")
}

func TestOnlyTheMetricsOfTheProgramCount(t *testing.T) {
	for page, sign := range map[string]string{
		"# HELP\nfairlead_speaker_revoked_total 0\n": "it serves metrics",
		"# HELP\nfrr_bgp_session_up 1\n":             "",
		"frozen":                                     "does not respond",
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if page == "frozen" {
				<-r.Context().Done()
			}
			fmt.Fprint(w, page)
		}))
		got := findMetrics(t.Context(), netip.MustParseAddrPort(server.Listener.Addr().String()), "fairlead_speaker_")
		server.Close()
		if !strings.Contains(got, sign) || sign == "" && got != "" {
			t.Errorf("page %q: found %q, want %q", page, got, sign)
		}
	}
}

func TestTheRefusalSaysHowToEndTheRunningProgram(t *testing.T) {
	for table, remedy := range map[string]string{"": "DaemonSet fairlead-speaker", StandaloneTable: "systemctl stop fairlead-lb"} {
		n := &Node{StateDir: t.TempDir(), Table: table}
		lock := n.lock()
		err := RefuseWhileRunning(t.Context(), n, &cobra.Command{Use: "no-such-program"})
		_ = lock.Close()
		if err == nil || !strings.Contains(err.Error(), remedy) {
			t.Errorf("table %q: the error is %v, want one with %q", table, err, remedy)
		}
	}
}
