package healthcheck

import "golang.org/x/sys/unix"

// openFilesLimit returns how many files the process may open, or 0.
func openFilesLimit() uint64 {
	var files unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &files); err != nil {
		return 0
	}
	return files.Cur
}
