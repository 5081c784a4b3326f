package sysctl

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyAnAdministratorsCloseWaitTimeoutIsShort(t *testing.T) {
	s := &Sysctls{Root: t.TempDir()}
	file := s.filePath(halfClosed.path)
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	for seconds, want := range map[string]int{"60": 0, "120": 1, "3600": 0} {
		if err := os.WriteFile(file, []byte(seconds), 0o600); err != nil {
			t.Fatal(err)
		}
		if notes := s.SurveyTimeouts(); len(notes) != want {
			t.Errorf("%s s: got %v, want %d notes", seconds, notes, want)
		}
	}
}
