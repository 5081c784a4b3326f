package driver

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/e2e/lab/machine"
)

// registry contains one file for each run with the name of the run's directory. The driver keeps
// the file locked while it lives. An unlocked file reveals the remains of a killed run.
const registry = "/run/fairlead-lab"

// runDir is the identity of a run and its files.
type runDir struct {
	id   string
	path string
	lock *os.File
	// processorLock is the lock of the processor that the guest uses.
	processorLock *os.File
	// subdir is the subdirectory for the logs and state of a cluster. It is empty for the first
	// cluster.
	subdir string
}

// newRunDir removes the remains of dead runs, and creates a directory and an identity for this
// run.
func newRunDir(lab string) (*runDir, error) {
	if os.Geteuid() != 0 {
		return nil, errors.New("the lab creates network namespaces: run it as root")
	}
	if err := os.MkdirAll(registry, 0o755); err != nil {
		return nil, fmt.Errorf("make the registry of runs: %w", err)
	}
	if err := removeLeftovers(); err != nil {
		return nil, err
	}
	id := strings.ToLower(rand.Text()[:6])
	path, err := os.MkdirTemp("", "fairlead-lab-"+id+"-")
	if err != nil {
		return nil, fmt.Errorf("make the run's directory: %w", err)
	}
	if strings.ContainsAny(path, " ,\"") {
		_ = os.Remove(path)
		return nil, fmt.Errorf("the run's directory %s has characters that a kernel's command "+
			"line cannot hold: set TMPDIR", path)
	}
	r := &runDir{id: id, path: path}
	r.lock, err = lockNew(filepath.Join(registry, id), path)
	if err != nil {
		_ = os.Remove(path)
		return nil, err
	}
	for _, dir := range []string{r.bin(), r.logs(), r.state()} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			return nil, errors.Join(fmt.Errorf("make the run's directory: %w", err),
				r.close(false))
		}
	}
	if err := os.Symlink(lab, filepath.Join(r.bin(), "lab")); err != nil {
		return nil, errors.Join(fmt.Errorf("link the lab's program: %w", err), r.close(false))
	}
	return r, nil
}

func (r *runDir) bin() string             { return filepath.Join(r.path, "bin") }
func (r *runDir) logs() string            { return filepath.Join(r.path, "logs", r.subdir) }
func (r *runDir) state() string           { return filepath.Join(r.path, "state", r.subdir) }
func (r *runDir) log(name string) string  { return filepath.Join(r.logs(), name+".log") }
func (r *runDir) file(name string) string { return filepath.Join(r.state(), name) }
func (r *runDir) lab() string             { return filepath.Join(r.bin(), "lab") }
func (r *runDir) socket() string          { return r.file("lab.sock") }

// prefix returns the common prefix of the run's network namespaces.
func (r *runDir) prefix() string { return "fl-" + r.id + "-" }

// newPart creates directories for another cluster of the run.
func (r *runDir) newPart(part string) (*runDir, error) {
	inner := &runDir{id: r.id, path: r.path, subdir: part}
	for _, dir := range []string{inner.logs(), inner.state()} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return nil, fmt.Errorf("make directories of cluster %s: %w", part, err)
		}
	}
	return inner, nil
}

// close removes the run's namespaces, their processes, and its files. It can keep the logs.
func (r *runDir) close(keepLogs bool) error {
	err := removeRun(r.id, r.path, keepLogs)
	if r.processorLock != nil {
		err = errors.Join(err, r.processorLock.Close())
	}
	return errors.Join(err, r.lock.Close())
}

// lockNew creates a locked file. The file gets its final name only after it is locked.
func lockNew(path, content string) (*os.File, error) {
	file, err := os.CreateTemp(registry, ".new-")
	if err != nil {
		return nil, fmt.Errorf("make the run's lock: %w", err)
	}
	_, err = file.WriteString(content)
	if err == nil {
		err = unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	if err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("make the run's lock: %w", err), os.Remove(file.Name()),
			file.Close())
	}
	return file, nil
}

// removeLeftovers removes the remains of runs with a dead driver. Their lock is free.
func removeLeftovers() error {
	entries, err := os.ReadDir(registry)
	if err != nil {
		return fmt.Errorf("list runs: %w", err)
	}
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), ".") {
			continue
		}
		if err := removeLeftover(entry.Name()); err != nil {
			return fmt.Errorf("remove what the killed run %s left: %w", entry.Name(), err)
		}
	}
	return nil
}

func removeLeftover(id string) error {
	file, err := os.Open(filepath.Join(registry, id))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		return nil //nolint:nilerr // its driver lives
	}
	path, err := os.ReadFile(filepath.Join(registry, id))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return removeRun(id, string(path), true)
}

func removeRun(id, path string, keepLogs bool) error {
	namespaces, err := machine.Namespaces("fl-" + id + "-")
	if err != nil {
		return err
	}
	for _, namespace := range namespaces {
		err = errors.Join(err, machine.Remove(namespace))
	}
	if err != nil {
		return err
	}
	remove := []string{path}
	if keepLogs {
		remove = []string{filepath.Join(path, "bin"), filepath.Join(path, "state")}
	}
	for _, name := range remove {
		err = errors.Join(err, os.RemoveAll(name))
	}
	return errors.Join(err, os.RemoveAll(filepath.Join(registry, id)))
}
