package track

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// Commands lists the check and notify commands that a file has for the host with the addresses own.
func Commands(file *lbyaml.HostFile, own []netip.Addr) (commands []lbyaml.Command) {
	failovers := failoversOf(file, own)
	for _, vip := range slices.Sorted(maps.Keys(failovers)) {
		for _, check := range failovers[vip].Checks {
			if check.Probe.Command != nil {
				commands = append(commands, *check.Probe.Command)
			}
		}
		for _, notification := range failovers[vip].Notify {
			commands = append(commands, notification.Command)
		}
	}
	return commands
}

// CheckFile returns an error if other users could modify a configuration file that contains commands. A file without
// commands may have any permissions.
func CheckFile(path string, commands []lbyaml.Command) error {
	if len(commands) == 0 {
		return nil
	}
	if err := checkPermissions(path, uint32(os.Geteuid())); err != nil {
		return fmt.Errorf("%s: a file that contains commands must be protected from other users, but %w", filepath.Base(path), err)
	}
	return nil
}

// CheckCommands returns an error for each command that is unsafe or cannot run on this host.
func CheckCommands(commands []lbyaml.Command) error {
	var errs []error
	for _, command := range commands {
		if err := checkCommand(command); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", command.Place, err))
		}
	}
	return errors.Join(errs...)
}

// maxSymlinks is the kernel's limit for one path (path_resolution(7)).
const maxSymlinks = 40

// checkPermissions returns an error if anybody except root and the user uid could modify or replace the file at path.
// It checks each directory and symbolic link that the kernel would traverse.
func checkPermissions(path string, uid uint32) error {
	if !filepath.IsAbs(path) {
		dir, err := os.Getwd()
		if err != nil {
			return fmt.Errorf("cannot determine the directory of %s: %w", path, err)
		}
		path = dir + "/" + path
	}

	dir, rest := "/", strings.Split(path, "/")
	for links := 0; len(rest) > 0; {
		next := filepath.Join(dir, rest[0])
		rest = rest[1:]

		info, err := os.Lstat(next)
		if err != nil {
			return fmt.Errorf("cannot check the permissions of %s: %w", path, err)
		}
		if err := checkEntry(next, info, uid); err != nil {
			return err
		}
		if info.Mode()&fs.ModeSymlink == 0 {
			dir = next
			continue
		}

		links++
		target, err := os.Readlink(next)
		if err != nil || links > maxSymlinks {
			return fmt.Errorf("the symbolic link %s cannot be resolved. Correct its target", next)
		}
		if filepath.IsAbs(target) {
			dir = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return nil
}

func checkEntry(path string, info fs.FileInfo, uid uint32) error {
	stat := info.Sys().(*syscall.Stat_t)
	if stat.Uid != 0 && stat.Uid != uid {
		return fmt.Errorf("%[2]s is owned by user %[1]d, who could replace it. "+
			"Run chown -h root %[2]s, or use a different path", stat.Uid, path)
	}
	writers := info.Mode() & 0o022
	switch {
	case info.Mode()&fs.ModeSymlink != 0: // the permission bits of a symbolic link are ignored
	case info.IsDir() && info.Mode()&fs.ModeSticky != 0:
		// In a sticky directory such as /tmp, only an entry's owner can replace it, and the owner is checked next.
	case info.IsDir() && writers == 0o020 && stat.Gid == 0:
		// Apart from the owner, only the group root can write to this directory, which is accepted.
	case writers != 0:
		return fmt.Errorf("%s is writable by other users. Run chmod go-w %[1]s, or use a different path", path)
	}
	return nil
}
