//go:build !linux

package healthcheck

// openFilesLimit serves the plugin of kubectl, which makes single checks. Speakers run only on Linux.
func openFilesLimit() uint64 { return 0 }
