package track

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// checkCommand looks for problems that would make every run of a command fail. It does not run the command.
func checkCommand(command lbyaml.Command) error {
	found, err := prepare(command)
	if err != nil {
		return err
	}
	for path := found.path; path != "/"; path = filepath.Dir(path) {
		if deniesExecution(path, found.credential) {
			return fmt.Errorf("user %s does not have execute permission on %s. "+
				"Install the program in /usr/local/bin with mode 755, or use a different user", command.User, path)
		}
	}
	if err := checkFirstLine(found.path); err != nil {
		return err
	}
	return checkProcessName(command.Args)
}

// deniesExecution reports whether the permission bits of a program or directory certainly deny a user execute
// permission.
func deniesExecution(path string, user *syscall.Credential) bool {
	if user == nil || user.Uid == 0 {
		return false
	}

	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	if _, err := syscall.Getxattr(path, "system.posix_acl_access", nil); err == nil {
		return false // an ACL may allow the user, whatever the permission bits say
	}

	needed := fs.FileMode(0o001)
	switch stat := info.Sys().(*syscall.Stat_t); {
	case stat.Uid == user.Uid:
		needed = 0o100
	case stat.Gid == user.Gid:
		needed = 0o010
	}
	return info.Mode()&needed == 0
}

// maxScript is how many bytes of a script are read for the checks.
const maxScript = 64 << 10

// readScript returns the beginning of a script. isScript is false for an ELF binary, and for a file that cannot be
// read.
func readScript(path string) (text string, isScript bool) {
	file, err := os.Open(path)
	if err != nil {
		return "", false
	}
	defer func() { _ = file.Close() }() // nothing was written
	data, err := io.ReadAll(io.LimitReader(file, maxScript))
	text = string(data)
	return text, err == nil && !strings.HasPrefix(text, "\x7fELF")
}

// checkFirstLine returns an error if the kernel would find no interpreter for a script.
func checkFirstLine(path string) error {
	text, isScript := readScript(path)
	if !isScript {
		return nil
	}

	line, _, _ := strings.Cut(text, "\n")
	line, hasMark := strings.CutPrefix(line, "#!")
	words := strings.Fields(line)
	if !hasMark || len(words) == 0 {
		return fmt.Errorf("%s does not start with #! and an interpreter. Add a first line such as #!/bin/sh", path)
	}
	if strings.HasSuffix(line, "\r") {
		return fmt.Errorf("%s has Windows line endings. Run dos2unix %[1]s", path)
	}

	// A relative interpreter path is resolved from /, which is the working directory of commands.
	name := filepath.Join("/", words[0])
	searchesPath := filepath.Base(name) == "env" && len(words) == 2
	if searchesPath && !strings.HasPrefix(words[1], "-") {
		name = words[1]
	}
	if _, err := findProgram(name); err != nil {
		return fmt.Errorf("the interpreter in the first line of %s is missing: %w", path, err)
	}
	return nil
}

// maxProcessName is the length to which the kernel cuts the name of a process (proc_pid_comm(5)).
const maxProcessName = 15

var (
	// literalName matches a pgrep pattern that is a plain name, without regular expression operators.
	literalName = regexp.MustCompile(`^(\w|[-./]|\\\.)+$`)
	// nameOptions are the options with which pgrep and pkill still match the process name. The option -f, for example,
	// is not among them, because it matches the whole command line instead.
	nameOptions = []string{"-x", "--exact", "-0", "-c", "-n", "-o"}
)

// checkProcessName returns an error if pgrep or pkill look for a name that no process can have.
func checkProcessName(args []string) error {
	if program := filepath.Base(args[0]); program != "pgrep" && program != "pkill" {
		return nil
	}
	rest := slices.DeleteFunc(slices.Clone(args[1:]), func(arg string) bool { return slices.Contains(nameOptions, arg) })
	if len(rest) != 1 || !literalName.MatchString(rest[0]) {
		return nil
	}
	name := strings.ReplaceAll(rest[0], `\`, "")
	if len(name) <= maxProcessName && !filepath.IsAbs(name) {
		return nil
	}
	return fmt.Errorf("%s will never match %s, because process names have no directory and at most %d characters. Use %.*s instead",
		args[0], name, maxProcessName, maxProcessName, filepath.Base(name))
}
