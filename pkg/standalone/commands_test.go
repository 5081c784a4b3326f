package standalone

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// notifying returns a file in which this machine runs the given programs as notify commands for a VIP.
func notifying(t *testing.T, programs ...string) *Content {
	t.Helper()
	file := read(t, "hosts: [192.0.2.1]\nvips: [{address: 192.0.2.10, notify: [{command: ["+strings.Join(programs, "]}, {command: [")+"]}]}]")
	file.Order["192.0.2.10"] = []netip.Addr{netip.MustParseAddr("127.0.0.1")}
	chmod(t, filepath.Dir(file.Path), 0o755)
	return file
}

func chmod(t *testing.T, path string, mode os.FileMode) {
	t.Helper()
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
}

func TestABadCommandIsReportedAndBlocksNeitherStartNorReload(t *testing.T) {
	script := filepath.Join(t.TempDir(), "notify")
	write(t, script, "#!/bin/sh\n")
	chmod(t, script, 0o775)
	file := notifying(t, script)
	if err := file.CheckCommands(); !strings.Contains(fmt.Sprint(err), "chmod go-w") {
		t.Errorf("status and check get the error %v", err)
	}
	if err := file.CheckPermissions(); err != nil {
		t.Errorf("the start fails: %v", err)
	}
	if err := notifying(t, "sh", script).checkCommandsBeyond(file.HostFile); err != nil {
		t.Errorf("the reload fails: %v", err)
	}
}

func TestAWritableFileAndANewBadCommandAreRefused(t *testing.T) {
	file := notifying(t, "sh")
	if notifying(t, "sh", "/misspelt").checkCommandsBeyond(file.HostFile) == nil {
		t.Error("a reload accepts a misspelt program")
	}
	chmod(t, file.Path, 0o664)
	if file.CheckPermissions() == nil {
		t.Error("the start accepts commands that others may have written")
	}
}
