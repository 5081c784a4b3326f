//go:build !linux

package healthcheck

// openFilesLimit returns 0 (unknown) on other systems than Linux. Only the kubectl plugin runs there, and it runs
// single checks, which need no limit.
func openFilesLimit() uint64 { return 0 }
