// Package track runs a host's own health checks, and the commands that are notified when its state changes. They
// correspond to keepalived's track_script and notify.
//
// The package manages the processes that it starts, and the election never waits for them. Only fairlead-lb uses the
// package, so no Kubernetes object can cause a command to run. A command is restricted only by its user and its
// timeout.
package track

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"

	"github.com/fairlead/fairlead/pkg/config/lbyaml"
)

// searchPath is the PATH for commands, and equals systemd's default. It is fixed so that "fairlead-lb check" in a shell
// finds the same programs as the service does.
const searchPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// interpreter matches the programs that run one of their arguments.
var interpreter = regexp.MustCompile(`^((ba|da|k|z)?sh|perl|python[\d.]*|ruby|env|timeout|nice|sudo)$`)

// program is a command that may run on this host.
type program struct {
	path       string
	credential *syscall.Credential // nil to run as the user of this process
	env        []string
}

// prepare looks up the user and the program of a command. It rejects a program or script that other users could
// replace.
func prepare(command lbyaml.Command) (program, error) {
	out, err := asUser(command.User)
	if err != nil {
		return program{}, err
	}
	out.path, err = findProgram(command.Args[0])
	if err != nil {
		return program{}, err
	}

	uid := uint32(os.Geteuid())
	if out.credential != nil {
		uid = out.credential.Uid
	}
	if err := checkPermissions(out.path, uid); err != nil {
		return program{}, err
	}
	for _, script := range scriptsOf(command.Args) {
		if err := checkPermissions(script, uid); err != nil {
			return program{}, err
		}
	}
	return out, nil
}

// scriptsOf returns the files that a command runs through interpreters, such as bash and /etc/check.sh in "timeout 2
// bash -e /etc/check.sh". It stops at the first program that is not an interpreter, because the arguments of that
// program are only data.
func scriptsOf(args []string) (scripts []string) {
	isInterpreter := func(name string) bool { return interpreter.MatchString(filepath.Base(name)) }
	if !isInterpreter(args[0]) {
		return nil
	}

	for i, arg := range args[1:] {
		isShellLine := args[i] == "-c"
		if isShellLine {
			arg = arg[:strings.IndexAny(arg+" ", " \t\n;|&<>")]
		}
		path, err := findProgram(arg)
		// Accept an absolute path even if findProgram fails, because a script does not have to be executable.
		if filepath.IsAbs(arg) {
			path, err = arg, nil
		}

		if err == nil {
			scripts = append(scripts, path)
		}
		if isShellLine || (err == nil && !isInterpreter(path)) {
			break
		}
	}
	return scripts
}

func findProgram(name string) (string, error) {
	if filepath.IsAbs(name) {
		if _, err := exec.LookPath(name); err != nil {
			return "", fmt.Errorf("cannot run %s (%w). Check that the file exists and is executable", name, errors.Unwrap(err))
		}
		return name, nil
	}
	for _, dir := range filepath.SplitList(searchPath) {
		if path, err := exec.LookPath(filepath.Join(dir, name)); err == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("program %s was not found in %s. Install it, or use its absolute path", name, searchPath)
}

// asUser returns the credential and the environment for USER or USER:GROUP, or for the user of this process.
func asUser(text string) (program, error) {
	own := strconv.Itoa(os.Geteuid())
	name, group, hasGroup := strings.Cut(text, ":")
	if name == "" {
		name = own
	}
	account, err := findUser(name)
	if err != nil {
		return program{}, err
	}

	out := program{env: []string{"PATH=" + searchPath, "HOME=" + account.HomeDir, "USER=" + account.Username}}
	if account.Uid == own && !hasGroup {
		return out, nil
	}

	if !hasGroup {
		group = account.Gid
	} else if found, err := user.LookupGroup(group); err == nil {
		group = found.Gid
	}
	uid, errUser := strconv.ParseUint(account.Uid, 10, 32)
	gid, errGroup := strconv.ParseUint(group, 10, 32)
	if errUser != nil || errGroup != nil {
		return program{}, fmt.Errorf("group %s was not found in /etc/group. Create the group, or use its numeric ID", group)
	}
	out.credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)} // without supplementary groups
	return out, nil
}

// findUser looks up a user by name or numeric ID. A numeric ID does not need an entry in /etc/passwd, because the
// container image does not have that file.
func findUser(name string) (*user.User, error) {
	if account, err := user.Lookup(name); err == nil {
		return account, nil
	}
	if _, err := strconv.ParseUint(name, 10, 32); err != nil {
		return nil, fmt.Errorf("user %s was not found in /etc/passwd. Create the user, or use its numeric ID", name)
	}
	if account, err := user.LookupId(name); err == nil {
		return account, nil
	}
	return &user.User{Uid: name, Gid: name, Username: name, HomeDir: "/"}, nil
}

// startError means that a command could not be started, so its failure says nothing about what it checks.
type startError struct{ error }

// run runs a command and waits for it. The command and its child processes are killed when its timeout expires or the
// context ends.
func run(ctx context.Context, command lbyaml.Command, output *os.File) error {
	found, err := prepare(command)
	if err != nil {
		return startError{err}
	}

	if command.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, command.Timeout)
		defer cancel()
	}

	cmd := exec.CommandContext(ctx, found.path, command.Args[1:]...)
	cmd.Dir = "/"
	cmd.Env = found.env
	cmd.Stdout = output
	cmd.Stderr = output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: found.credential}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

	if err := cmd.Start(); err != nil {
		return startError{found.withRemedy(err)}
	}
	switch err := cmd.Wait(); {
	case cmd.ProcessState != nil && cmd.ProcessState.Success():
		return nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return fmt.Errorf("timeout after %v", command.Timeout)
	default:
		return err
	}
}

// withRemedy adds the likely fix to an error from starting the program.
func (p program) withRemedy(err error) error {
	switch {
	case errors.Is(err, syscall.ENOEXEC), errors.Is(err, syscall.ENOENT):
		return fmt.Errorf("%w. Check that the script starts with a line such as #!/bin/sh, that this interpreter is installed, and that "+
			"the script has Unix line endings", err)
	case errors.Is(err, syscall.EPERM) && p.credential != nil:
		return fmt.Errorf("%w. To run commands as another user, fairlead-lb needs the capabilities SETUID, SETGID and KILL", err)
	}
	return err
}
