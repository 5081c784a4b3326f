package sysctl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// sysctlChange records the value of a sysctl before Fairlead first changed it, and the value that
// Fairlead set.
type sysctlChange struct {
	Original string `json:"was"`
	Written  string `json:"set"`
	// Interfaces is set if the change turned on forwarding. It lists the interfaces that existed, and whether each
	// already forwarded packets.
	Interfaces map[string]bool `json:"interfaces,omitempty"`
}

// recordChange records a value that is about to change. It keeps the oldest recorded value as the original, because
// Fairlead itself may have written the later values.
func (s *Sysctls) recordChange(path, old, new string) error {
	if s.Record == "" {
		return nil
	}
	changes, err := s.readChangeLog()
	if err != nil {
		return err
	}
	entry, recorded := changes[path]
	if !recorded {
		entry.Original = old
		if entry.Interfaces, err = s.interfacesBefore(path); err != nil {
			return err
		}
	}
	entry.Written = new
	changes[path] = entry
	return s.saveOriginals(changes)
}

func (s *Sysctls) readChangeLog() (map[string]sysctlChange, error) {
	changes := map[string]sysctlChange{}
	text, err := os.ReadFile(s.Record)
	if errors.Is(err, fs.ErrNotExist) {
		return changes, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &changes)
	}
	if err != nil {
		return nil, fmt.Errorf("read the original values of sysctls (delete the file to discard "+
			"them): %w", err)
	}
	return changes, nil
}

// saveOriginals replaces the file with the original sysctl values, or deletes the file if there are no changes.
func (s *Sysctls) saveOriginals(changes map[string]sysctlChange) error {
	fail := func(err error) error {
		if errors.Is(err, fs.ErrPermission) {
			err = fmt.Errorf("%w. Make the directory writable for root. With SELinux, the pod needs seLinuxOptions.type spc_t", err)
		}
		return fmt.Errorf("record the original values of sysctls: %w", err)
	}

	if len(changes) == 0 {
		if err := os.Remove(s.Record); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fail(err)
		}
		return nil
	}

	text, err := json.MarshalIndent(changes, "", "  ")
	if err != nil {
		return fail(err)
	}
	if err := os.MkdirAll(filepath.Dir(s.Record), 0o755); err != nil {
		return fail(err)
	}
	if err := os.WriteFile(s.Record+".new", append(text, '\n'), 0o644); err != nil {
		return fail(err)
	}
	if err := os.Rename(s.Record+".new", s.Record); err != nil {
		return fail(err)
	}
	return nil
}

// podsMayDependOn reports whether pods and containers of the node may depend on a sysctl. Such a sysctl
// is not restored, even if Fairlead changed it. MayStopForwarding makes an exception.
func podsMayDependOn(path string) bool {
	routes, _ := filepath.Match("ipv6/conf/*/accept_ra", path)
	forwardsIPv6, _ := filepath.Match("ipv6/conf/*/forwarding", path)
	forwards := forwardsIPv6 || path == "ipv4/ip_forward"
	return routes || forwards || path == halfClosed.path
}

// Undo restores the original values of the sysctls that Fairlead has changed. If a sysctl no longer has the value that
// Fairlead set, it now belongs to the administrator, so Undo leaves it unchanged and removes it from the record. The
// result has a line of text for each sysctl that was restored or left unchanged.
func (s *Sysctls) Undo() (lines []string, err error) {
	if s.Record == "" {
		return nil, nil
	}
	changes, err := s.readChangeLog()
	if err != nil {
		return nil, err
	}

	var failures []error
	for _, path := range slices.Sorted(maps.Keys(changes)) {
		line, err := s.restore(path, changes[path])
		if err != nil {
			failures = append(failures, err)
			continue
		}
		delete(changes, path)
		if line != "" {
			lines = append(lines, line)
		}
	}
	return lines, errors.Join(append(failures, s.saveOriginals(changes))...)
}

func (s *Sysctls) restore(path string, c sysctlChange) (line string, err error) {
	current, err := s.read(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil // the interface or module no longer exists
	}

	name := sysctlName(path)
	switch {
	case err != nil:
		return "", fmt.Errorf("restore sysctl %s: %w", name, err)
	case current != c.Written:
		return fmt.Sprintf("did not restore sysctl %s=%s, because another program changed it (the original value was %s, and "+
			"Fairlead set %s)", name, current, c.Original, c.Written), nil
	case s.readFiles().makeRouter(path):
		return fmt.Sprintf("did not restore sysctl %s=%s, because the host's sysctl files set it", name, current), nil
	case podsMayDependOn(path) && (!s.MayStopForwarding || !turnsOnForwarding(path)):
		return fmt.Sprintf("did not restore sysctl %s=%s, because pods and containers may need it. To restore it, run: sysctl -w "+
			"%s=%s", name, current, name, c.Original), nil
	}

	if err := os.WriteFile(s.filePath(path), []byte(c.Original+"\n"), 0); err != nil {
		return "", fmt.Errorf("restore sysctl %s to %s: %w", name, c.Original, err)
	}
	return fmt.Sprintf("restored sysctl %s=%s", name, c.Original), nil
}
