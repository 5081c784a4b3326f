package isolated

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"
)

// Namespace is a network namespace that is mounted in the file system.
type Namespace struct {
	path  string
	file  *os.File
	calls chan func()
	done  chan struct{}
}

// Open opens the namespace that is mounted at path, and creates it if it does not exist. Both need
// CAP_SYS_ADMIN. In a container, creating also needs a directory that is shared with the host
// (mountPropagation Bidirectional).
func Open(path string) (*Namespace, error) {
	exists, err := Exists(path)
	if err == nil && !exists {
		err = createNamespace(path)
	}
	if err != nil {
		return nil, err
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("open network namespace %s: %w", path, err)
	}
	s := &Namespace{path: path, file: file, calls: make(chan func()), done: make(chan struct{})}
	if err := s.startThread(); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return s, nil
}

// Exists reports whether a namespace is mounted at path.
func Exists(path string) (bool, error) {
	var stat unix.Statfs_t
	err := unix.Statfs(path, &stat)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("look for network namespace %s: %w", path, err)
	}
	return stat.Type == unix.NSFS_MAGIC, nil
}

// createNamespace creates and mounts a namespace, on a temporary thread.
func createNamespace(path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("create network namespace %s: %w", path, err)
	}
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o444)
	if err != nil {
		return fmt.Errorf("create network namespace %s: %w", path, err)
	}
	if err := file.Close(); err != nil {
		return fmt.Errorf("create network namespace %s: %w", path, err)
	}

	done := make(chan error)
	go onNewThread(func() {
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			own := fmt.Sprintf("/proc/self/task/%d/ns/net", unix.Gettid())
			err = unix.Mount(own, path, "none", unix.MS_BIND, "")
		}
		done <- wrapCreateError(err, path)
	})
	return <-done
}

func wrapCreateError(err error, path string) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.EPERM), errors.Is(err, unix.EACCES):
		return fmt.Errorf("create network namespace %s: %w (needs CAP_SYS_ADMIN and a privileged "+
			"container: "+
			"run fairlead-speaker prepare --placement=isolated on the node)", path, err)
	default:
		return fmt.Errorf("create network namespace %s: %w", path, err)
	}
}

// onNewThread runs f on an OS thread that exits afterwards, because f changes the thread's namespace. It never uses the
// main thread, because that thread's namespace counts as the namespace of the whole process (/proc/PID/ns/net).
func onNewThread(f func()) {
	runtime.LockOSThread()
	if unix.Gettid() != unix.Getpid() {
		f()
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		onNewThread(f)
	}()
	<-done
	runtime.UnlockOSThread()
}

// startThread starts the thread for Do.
func (s *Namespace) startThread() error {
	entered := make(chan error)
	go func() {
		defer close(s.done)
		onNewThread(func() {
			err := unix.Setns(int(s.file.Fd()), unix.CLONE_NEWNET)
			entered <- err
			if err != nil {
				return
			}
			for call := range s.calls {
				call()
			}
		})
	}()

	if err := <-entered; err != nil {
		return fmt.Errorf("enter network namespace %s: %w (needs CAP_SYS_ADMIN)", s.path, err)
	}
	return nil
}

// Do runs f in the namespace, one call at a time. Programs that f starts run there too.
func (s *Namespace) Do(f func() error) error {
	done := make(chan error)
	s.calls <- func() { done <- f() }
	return <-done
}

// Path returns the mount point of the namespace.
func (s *Namespace) Path() string { return s.path }

// Close stops the thread and leaves the namespace as it is. It must be the last call.
func (s *Namespace) Close() {
	close(s.calls)
	<-s.done
	_ = s.file.Close() // the file was only read
}

// Unmount removes the mount point. The kernel deletes the namespace after its last user ends. A
// missing namespace is no error.
func Unmount(path string) error {
	exists, err := Exists(path)
	if err != nil {
		return err
	}
	if exists {
		if err := unix.Unmount(path, unix.MNT_DETACH); err != nil {
			return fmt.Errorf("unmount network namespace %s: %w (needs CAP_SYS_ADMIN)", path, err)
		}
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove network namespace %s: %w", path, err)
	}
	return nil
}
