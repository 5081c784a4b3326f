package sysctl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckNamesAUserNamespace(t *testing.T) {
	for link, named := range map[string]bool{hostUsers: false, "user:[4026532201]": true} {
		dir := fakeProc(t, allCaps, "self/ns/net", "")
		if err := os.Symlink(link, filepath.Join(dir, "self", "ns", "user")); err != nil {
			t.Fatal(err)
		}
		text := Render(Missing(Check(Config{Proc: dir, IPVS: func() error { return os.ErrPermission }})))
		if strings.Contains(text, "user namespace") != named || strings.Contains(text, "modprobe") == named {
			t.Errorf("in %s the findings are:\n%s", link, text)
		}
	}
}
