package sysctl

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestUndoRestoresOnlyUnchangedValues(t *testing.T) {
	content := kernelDefaults()
	content["ipv4/neigh/eth0/proxy_delay"], content["ipv6/neigh/eth0/proxy_delay"] = "80\n", "80\n"
	content["ipv6/conf/eth0/proxy_ndp"], content["ipv6/conf/eth0/disable_ipv6"] = "0\n", "0\n"
	s := sysctls(t, content)
	s.Record = filepath.Join(t.TempDir(), "new", "sysctls.json")
	for range 2 { // the second speaker finds values that the first one set
		if _, err := s.Apply(); err != nil {
			t.Fatal(err)
		}
		if err := s.Proxy("eth0"); err != nil {
			t.Fatal(err)
		}
	}
	for path, v := range map[string]string{
		"ipv4/neigh/eth0/proxy_delay": "0", "ipv6/neigh/eth0/proxy_delay": "0",
		"ipv6/conf/eth0/proxy_ndp": "1",
	} {
		if got := mustRead(t, s, path); got != v {
			t.Errorf("%s is %s, want %s", path, got, v)
		}
	}
	// Another program changes a value that Fairlead has set.
	if err := os.WriteFile(s.filePath("ipv4/vs/sloppy_tcp"), []byte("5\n"), 0); err != nil {
		t.Fatal(err)
	}
	// The interface was removed
	if err := os.Remove(s.filePath("ipv6/neigh/eth0/proxy_delay")); err != nil {
		t.Fatal(err)
	}
	lines, err := s.Undo()
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{
		"ipv4/vs/conntrack": "0", "netfilter/nf_conntrack_tcp_be_liberal": "0",
		"ipv4/neigh/eth0/proxy_delay": "80", "ipv6/conf/eth0/proxy_ndp": "0",
		"ipv4/vs/sloppy_tcp": "5", "ipv4/ip_forward": "1", "ipv6/conf/all/forwarding": "1",
		"ipv6/conf/eth0/accept_ra": "2", "ipv6/conf/eth0/forwarding": "1",
	} {
		if got := mustRead(t, s, path); got != want {
			t.Errorf("%s is %s, want %s", path, got, want)
		}
	}
	text := strings.Join(lines, "\n")
	for _, says := range []string{
		"restored sysctl net.ipv4.vs.conntrack=0",
		"not restore sysctl net.ipv4.vs.sloppy_tcp=5", "value was 0", "Fairlead set 1",
		"not restore sysctl net.ipv4.ip_forward=1", "sysctl -w net.ipv4.ip_forward=0",
	} {
		if !strings.Contains(text, says) {
			t.Errorf("Undo does not report %q:\n%s", says, text)
		}
	}
	if lines, err := s.Undo(); len(lines) != 0 || err != nil {
		t.Errorf("a second Undo: %q, %v", lines, err)
	}
	if _, err := os.Stat(s.Record); !os.IsNotExist(err) {
		t.Errorf("the record is still there: %v", err)
	}
}

func TestUndoFailsOnAnInvalidRecord(t *testing.T) {
	s := sysctls(t, kernelDefaults())
	s.Record = filepath.Join(writeTempFiles(t, map[string]string{"r": "{"}), "r")
	if _, err := s.Apply(); err == nil || !strings.Contains(err.Error(), "delete the file") {
		t.Errorf("error %v", err)
	}
	if got := mustRead(t, s, "ipv4/ip_forward"); got != "0" {
		t.Errorf("ip_forward was changed to %s without a valid record", got)
	}
}

func TestSysctlsInsideAndOutsideTheNamespaceDiffer(t *testing.T) {
	names := func(side Side) (all []string) {
		for _, setting := range (&Sysctls{Side: side, Link: "fl-x"}).requiredSettings() {
			all = append(all, sysctlName(setting.path)+"="+setting.value)
		}
		return all
	}
	outside, inside := names(Outside), names(Inside)
	if slices.Contains(outside, "net.ipv4.vs.conntrack=1") ||
		!slices.Contains(outside, "net.ipv4.conf.fl-x.rp_filter=2") {
		t.Errorf("outside: %v", outside)
	}
	if !slices.Contains(inside, "net.ipv4.vs.conntrack=1") ||
		!slices.Contains(inside, "net.ipv4.conf.all.rp_filter=0") {
		t.Errorf("inside: %v", inside)
	}
	for _, side := range [][]string{outside, inside} {
		if !slices.Contains(side, "net.ipv4.ip_forward=1") {
			t.Errorf("no forwarding: %v", side)
		}
	}
}

// The record outlives upgrades, and has had this format since commit 1c6cc59.
func TestTheRecordOfAnEarlierCommitIsStillRead(t *testing.T) {
	content := kernelDefaults()
	content["ipv4/vs/sloppy_tcp"] = "1\n"
	s := sysctls(t, content)
	s.Record = filepath.Join(t.TempDir(), "sysctls.json")
	if err := os.WriteFile(s.Record, []byte(`{"ipv4/vs/sloppy_tcp": {"was": "0", "set": "1"}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Undo(); err != nil || mustRead(t, s, "ipv4/vs/sloppy_tcp") != "0" {
		t.Errorf("the sysctl was not restored: %v", err)
	}
}
