// Package version reports which release of Fairlead the running program belongs to.
package version

import (
	"cmp"
	"runtime/debug"
)

// release is set by the linker, as the Makefile and the Dockerfile do:
// -ldflags "-X github.com/fairlead/fairlead/pkg/version.release=v0.1.0".
var release string

// String is the version of the running program, for example v0.1.0: the one that the linker set, or else the module version
// that the go command recorded, which is "(devel)" for a build outside of version control.
func String() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return cmp.Or(release, "unknown")
	}
	return cmp.Or(release, info.Main.Version, "unknown")
}
