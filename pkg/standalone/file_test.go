package standalone

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

const alive = `instances:
- vip: {vip: 192.0.2.118, interface: eth0, peer: [192.0.2.116, 192.0.2.75]}
`

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, text string) *Content {
	t.Helper()
	path := filepath.Join(t.TempDir(), "alive.yaml")
	write(t, path, text)
	content, err := Read(path)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// TestHostsMayNameTheirInterfacesDifferently compares the files of two hosts as the status does.
func TestHostsMayNameTheirInterfacesDifferently(t *testing.T) {
	first := read(t, alive)
	if other := read(t, strings.Replace(alive, "eth0", "ens3", 1)); other.Digest != first.Digest {
		t.Error("files that differ in interfaces count as different")
	}
	if other := read(t, strings.Replace(alive, "2.118", "2.119", 1)); other.Digest == first.Digest {
		t.Error("files that differ in a VIP count as equal")
	}
	if got := first.VIPs[0].Spec.Interfaces; len(got) != 1 {
		t.Errorf("the VIP has the interfaces %v, want one", got)
	}
}

func TestHostsMayHaveTheirOwnEndsOfSessions(t *testing.T) {
	const file = `hosts: [192.0.2.1, 192.0.2.2]
bgp:
- {localASN: 1, addresses: ["fe80::1%eth0"], sourceInterface: eth0}
- {localASN: 1, addresses: [192.0.2.254], sourceAddress: 10.0.0.1}
vips: [{address: 198.51.100.1, announce: [BGP]}]
`
	first := read(t, file)
	if other := read(t, strings.NewReplacer("eth0", "ens3", "10.0.0.1", "10.0.0.2").Replace(file)); other.Digest != first.Digest {
		t.Error("files that differ in the ends of their sessions count as different")
	}
	if other := read(t, strings.Replace(file, "fe80::1", "fe80::2", 1)); other.Digest == first.Digest {
		t.Error("files that differ in a router count as equal")
	}
	if got := first.Peers[0].Spec; got.Addresses[0] != "fe80::1%eth0" || got.SourceInterface != "eth0" {
		t.Errorf("the first entry is %+v", got)
	}
}

func TestErrorsNameTheFileThatPeopleWrote(t *testing.T) {
	for text, want := range map[string]string{
		alive + "instances: []\n": "alive.yaml, line 3: instances: the field is already set on line 1. Remove the duplicate",
		"hosts: []\nhosts: []\n":  "alive.yaml, line 2: hosts: the field is already set on line 1. Remove the duplicate",
		"instances:\n":            "alive.yaml, line 1: instances: the list is empty. Add at least one VIP",
		alive + "  ipvs: {ips: [192.0.2.20], ports: [{raw_check: x}]}\n": "alive.yaml, line 3: instances[0].ipvs.ports[0].port: required field is missing",
	} {
		path := filepath.Join(t.TempDir(), "alive.yaml")
		write(t, path, text)
		if _, err := Read(path); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("error %v, want %s", err, want)
		}
	}
}

func TestASignalMakesTheProgramReadTheFileAgain(t *testing.T) {
	path := filepath.Join(t.TempDir(), "alive.yaml")
	write(t, path, alive)
	content, err := Read(path)
	if err != nil {
		t.Fatal(err)
	}
	reload, used := make(chan os.Signal), make(chan *Content)
	go Follow(t.Context(), content, reload, func(c *Content) { used <- c })
	for _, tc := range []struct {
		text  string
		valid bool
	}{{alive, true}, {"instances: x", false}, {"instances: x", false}, {alive, true}} {
		write(t, path, tc.text)
		select {
		case reload <- syscall.SIGHUP:
		case c := <-used: // Follow has noticed the change by itself
			if (c != nil) != tc.valid {
				t.Errorf("%q is valid: %v", tc.text, c != nil)
			}
			continue
		}
		select {
		case c := <-used:
			if (c != nil) != tc.valid {
				t.Errorf("%q is valid: %v", tc.text, c != nil)
			}
		case <-time.After(time.Minute):
			t.Fatalf("nothing happens after the signal, with %q", tc.text)
		}
	}
}
