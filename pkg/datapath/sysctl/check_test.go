package sysctl

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// writeTempFiles creates a directory with files and returns its path.
func writeTempFiles(t *testing.T, content map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range content {
		name = filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

const (
	status  = "Name:\tspeaker\nCapInh:\t0000000000000000\nCapEff:\t%\nCapBnd:\t000001ffffffffff\n"
	noIPv6  = "sys/net/ipv6/conf/all/disable_ipv6"
	allCaps = "000001ffffffffff"
)

func fakeProc(t *testing.T, caps string, more ...string) string {
	content := map[string]string{"self/status": strings.Replace(status, "%", caps, 1)}
	for i := 0; i < len(more); i += 2 {
		content[more[i]] = more[i+1]
	}
	return writeTempFiles(t, content)
}

func TestCheckFindsMissingRequirements(t *testing.T) {
	broken := func() error { return errors.New("this kernel has no IPVS") }
	works := func() error { return nil }
	tests := map[string]struct {
		cfg     Config
		missing []string
		says    []string
	}{
		"host datapath with all requirements": {
			cfg: Config{Proc: fakeProc(t, allCaps, noIPv6, "0\n"), IPVS: works, NFTables: works},
			says: []string{
				"CAP_NET_ADMIN  ok     to configure IPVS", "IPv6           ok     for IPv6 VIPs",
			},
		},
		"isolated datapath with all requirements": {
			cfg: Config{Proc: fakeProc(t, allCaps, noIPv6, "0\n"), Isolated: true,
				Namespace: func() (bool, error) {
					return true, nil
				}, IPVS: works, NFTables: works},
			says: []string{"CAP_SYS_ADMIN      ok", "network namespace  fixed"},
		},
		"no right to enter the network namespace": {
			cfg: Config{Proc: fakeProc(t, "0000000000003000"), Isolated: true,
				Namespace: func() (bool, error) {
					return false, errors.New("operation not permitted")
				}},
			missing: []string{"CAP_SYS_ADMIN", "network namespace"},
			says:    []string{"found:  operation not permitted", "--placement=isolated"},
		},
		"process without capabilities": {
			cfg:     Config{Proc: fakeProc(t, "0000000000000000")},
			missing: []string{"CAP_NET_ADMIN", "CAP_NET_RAW"},
			says: []string{
				"remedy: add NET_ADMIN to the container's capabilities",
				"found:  the effective capabilities are 0x0",
			},
		},
		"container with the default capabilities of Docker": {
			cfg: Config{Proc: fakeProc(t, "00000000a80425fb")}, missing: []string{"CAP_NET_ADMIN"},
		},
		"kernel without IPVS": {
			cfg: Config{Proc: fakeProc(t, allCaps), IPVS: broken}, missing: []string{"IPVS"},
			says: []string{
				"IPVS           needs you  to balance connections",
				"found:  this kernel has no IPVS", "modprobe ip_vs",
			},
		},
		"kernel without nftables": {
			cfg: Config{Proc: fakeProc(t, allCaps), NFTables: broken}, missing: []string{"nftables"},
		},
		"kernel without IPv6": {
			cfg:  Config{Proc: fakeProc(t, allCaps)},
			says: []string{"IPv6           note", "does not support IPv6"},
		},
		"IPv6 disabled by sysctl": {
			cfg:  Config{Proc: fakeProc(t, allCaps, noIPv6, "1\n")},
			says: []string{"IPv6           note", "net.ipv6.conf.all.disable_ipv6 is 1"},
		},
		"process status without capabilities": {
			cfg:     Config{Proc: writeTempFiles(t, map[string]string{"self/status": "Name:\tx\n"})},
			missing: []string{"CAP_NET_ADMIN", "CAP_NET_RAW"},
		},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			findings := Check(test.cfg)
			var missing []string
			for _, f := range Missing(findings) {
				missing = append(missing, f.What)
			}
			if got, want := strings.Join(missing, " "),
				strings.Join(test.missing, " "); got != want {
				t.Errorf("missing %q, want %q", got, want)
			}
			for _, s := range test.says {
				if !strings.Contains(Render(findings), s) {
					t.Errorf("the message does not say %q:\n%s", s, Render(findings))
				}
			}
		})
	}
}

func FuzzParseCapabilities(f *testing.F) {
	f.Add(status)
	f.Fuzz(func(t *testing.T, s string) {
		if _, err := parseCapabilities(s); err == nil && !strings.Contains(s, "CapEff:") {
			t.Errorf("capabilities found in %q", s)
		}
	})
}

func TestRenderShowsFindingsAndRemedies(t *testing.T) {
	got := Render([]Finding{
		{
			What: "IPVS", State: NeedsYou, Detail: "no module", Why: "to balance",
			Remedy: "modprobe ip_vs",
		},
		{What: "nftables", State: OK, Why: "to translate", Remedy: "another kernel"},
		{
			What: "sysctl net.ipv4.ip_forward", State: Fixed, Detail: "was 0, is 1",
			Why: "to forward", Remedy: "sysctl -w",
		},
		{What: "IPv6", State: Note, Detail: "none", Why: "for IPv6 VIPs", Remedy: "boot"},
	})
	want := `ITEM                        STATE      WHY
IPVS                        needs you  to balance
    found:  no module
    remedy: modprobe ip_vs
nftables                    ok         to translate
sysctl net.ipv4.ip_forward  fixed      to forward
    found:  was 0, is 1
IPv6                        note       for IPv6 VIPs
    found:  none
    remedy: boot
`
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestIPv6DependsOnTheDevicesOwnSysctl(t *testing.T) {
	for name, test := range map[string]struct {
		values map[string]string
		want   IPv6State
	}{
		"enabled":            {map[string]string{"all": "0", "eth0.5": "0"}, IPv6State{}},
		"enabled on it only": {map[string]string{"all": "1", "default": "1", "eth0.5": "0"}, IPv6State{}},
		"disabled":           {map[string]string{"all": "1", "eth0.5": "1"}, IPv6State{DisabledBy: "net.ipv6.conf.all.disable_ipv6"}},
		"disabled on it":     {map[string]string{"all": "0", "eth0.5": "1"}, IPv6State{DisabledBy: "net.ipv6.conf.eth0/5.disable_ipv6"}},
		"a new device":       {map[string]string{"all": "0", "default": "1"}, IPv6State{DisabledBy: "net.ipv6.conf.default.disable_ipv6"}},
		"no IPv6 at all":     {nil, IPv6State{Unsupported: true}},
	} {
		root := t.TempDir()
		err := os.Mkdir(filepath.Join(root, "ipv4"), 0o755)
		for device, value := range test.values {
			dir := filepath.Join(root, "ipv6", "conf", device)
			err = errors.Join(err, os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "disable_ipv6"), []byte(value+"\n"), 0o644))
		}
		if got := ReadIPv6State(root, "eth0.5"); err != nil || got != test.want {
			t.Errorf("%s: got %+v, error %v", name, got, err)
		}
	}
}
