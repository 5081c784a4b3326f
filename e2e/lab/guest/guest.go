// Package guest provides a kernel with IPVS: the running kernel, a User-Mode Linux guest if the
// running kernel has no IPVS, or a kernel of Debian in qemu. The package owns the process of the guest. The process ends with the
// machine that started the guest. The agent controls everything inside.
package guest

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/fairlead/fairlead/e2e/lab/agent"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/e2e/lab/wire"
)

// Uplink is the guest's interface towards the control plane. Tap is the other end.
const (
	Uplink = "vec0"
	Tap    = "tap0"
)

// bootTimeout is generous. A boot takes one second, and in qemu up to a minute on a busy machine.
const bootTimeout = 3 * time.Minute

// HasIPVS reports whether the running kernel has IPVS. HasIPVS first tries to load the module.
func HasIPVS(ctx context.Context) bool {
	// The module does not exist if IPVS is built into the kernel. Only the file below counts.
	_ = exec.CommandContext(ctx, "modprobe", "ip_vs", "conn_tab_bits=20").Run()
	_, err := os.Stat("/proc/net/ip_vs")
	return err == nil
}

// Config configures a guest.
type Config struct {
	// Kernel is a User-Mode Linux binary, or a kernel for qemu: see IsEmulated.
	Kernel string
	// Memory is the value of the kernel parameter mem=, such as 4096M.
	Memory string
	// Without is a module that the kernel does not start, such as ip_vs; empty means none.
	Without string
	// Disk is a file that becomes the block device /dev/ubda; empty means none.
	Disk string
	// Lab is the path of the lab program, without spaces.
	Lab string
	// Dir is a directory for the kernel's files. Its path must not contain spaces.
	Dir string
	// Processors are the processors for the guest; nil means all. The guest has only one virtual
	// processor, and its processes wait for each other at every system call. On a virtual machine,
	// a sleeping processor wakes ten times more slowly than one processor switches between
	// processes.
	Processors []int
	Families   topology.Families
	// Console receives the output of the guest's kernel and agent.
	Console io.Writer
}

// Boot starts a guest. A tap device of an existing host connects the guest.
func Boot(m *machine.Machine, host string, config Config) (wire.Process, error) {
	command := userMode
	if IsEmulated(config.Kernel) {
		command = qemu
	}
	process, err := m.Start(command(host, config), wire.Stdio{Out: config.Console, Err: config.Console})
	if err != nil {
		return nil, fmt.Errorf("boot a guest: %w", err)
	}
	return process, nil
}

// agentArgs returns the arguments of the guest's first process.
func agentArgs(config Config) []string {
	return []string{"agent", "--init", "--uplink", Uplink, "--families", config.Families.String()}
}

// userMode returns the command for a guest with User-Mode Linux.
func userMode(host string, config Config) machine.Command {
	argv := []string{
		config.Kernel, "mem=" + config.Memory, "root=/dev/root", "rootfstype=hostfs",
		"rootflags=/", "rw",
		"vec0:transport=tap,ifname=" + Tap + ",depth=128,gro=1",
		"console=tty0", "con=null", "con0=null,fd:1", "quiet", "seccomp=on", "panic=-1",
		"ip_vs.conn_tab_bits=20", // as a speaker loads the module
		"umid=guest", "uml_dir=" + config.Dir,
		"init=" + config.Lab, "--",
	}
	argv = append(argv, agentArgs(config)...)
	if config.Disk != "" {
		// The kernel takes its own arguments from before the dashes.
		argv = slices.Insert(argv, 1, "ubda="+config.Disk)
	}
	if config.Without != "" {
		argv = slices.Insert(argv, 1, "initcall_blacklist="+config.Without+"_init")
	}
	env := []string{"PATH=" + agent.Path, "HOME=" + config.Dir}
	if _, err := os.Stat("/dev/shm"); err == nil {
		// The guest's memory is a file. Keep the file in memory if possible, not on a disk.
		env = append(env, "TMPDIR=/dev/shm")
	}
	return machine.Command{
		Host: host, Argv: argv, Env: env, Dir: "/", Urgent: true, Processors: config.Processors,
	}
}

// Await waits until the agent behind host answers or its process has ended. It then keeps the guest awake for as long as
// the process runs.
func Await(
	ctx context.Context, m *machine.Machine, host string, families topology.Families,
	process wire.Process,
) (*agent.Client, error) {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	dead := make(chan struct{})
	go func() {
		// The caller ends the process at the latest.
		_, _ = process.Wait()
		close(dead)
	}()
	dial := func(ctx context.Context) (net.Conn, error) {
		return m.Dial(ctx, host, "tcp", agent.Address(families).String())
	}
	for {
		attempt, stop := context.WithTimeout(ctx, time.Second)
		conn, err := dial(attempt)
		stop()
		if err == nil {
			_ = conn.Close()
			return agent.NewClient(dial), keepAwake(ctx, m, host, families, dead)
		}
		select {
		case <-dead:
			return nil, fmt.Errorf("the agent ended before it answered")
		case <-ctx.Done():
			return nil, fmt.Errorf("the agent does not answer at %s: %w",
				agent.Address(families), err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}
