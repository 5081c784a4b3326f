package standalone

import (
	"context"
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

// TestHostsMayNameTheirInterfacesDifferently checks that interface names do not affect the digest, by which the status
// compares the hosts' files.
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

func TestAChangeOrASignalMakesTheProgramReadTheFileAgain(t *testing.T) {
	running := read(t, alive)
	signals, used := make(chan os.Signal, 1), make(chan *Content, 1)
	r := NewReloader(running, func(_ context.Context, c *Content) error {
		used <- c
		return nil
	})
	go r.Run(t.Context(), signals)
	expect := func(vip string) {
		t.Helper()
		select {
		case c := <-used:
			if got := c.VIPs[0].Spec.Address; got != vip {
				t.Errorf("the program uses the VIP %s, want %s", got, vip)
			}
		case <-time.After(time.Minute):
			t.Fatalf("the program does not use the file with the VIP %s", vip)
		}
	}
	signals <- syscall.SIGHUP
	expect("192.0.2.118")
	write(t, running.Path, strings.Replace(alive, "2.118", "2.119", 1))
	expect("192.0.2.119")
}

func TestTheFirstErrorNamesAValidExampleThatThePackagesInstall(t *testing.T) {
	if _, err := Find([]string{filepath.Join(t.TempDir(), "lb.yaml")}); err == nil || !strings.Contains(err.Error(), ExampleFile) {
		t.Errorf("without a file, the error is %v", err)
	}
	contents, err := os.ReadFile("../../packaging/nfpm.yaml")
	if err != nil || !strings.Contains(string(contents), "{src: packaging/lb.example.yaml, dst: "+ExampleFile) {
		t.Errorf("the packages do not install %s; error %v", ExampleFile, err)
	}

	example, err := os.ReadFile("../../packaging/lb.example.yaml")
	if err != nil {
		t.Fatal(err)
	}
	withOptions := strings.NewReplacer("# interfaces:", "interfaces:", "# hosts:", "hosts:").Replace(string(example))
	for _, text := range []string{string(example), withOptions} {
		if notes := read(t, text).Notes; len(notes) > 0 {
			t.Errorf("the example has the notes %q", notes)
		}
	}
}
