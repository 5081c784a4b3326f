package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"

	"github.com/fairlead/fairlead/e2e/lab/agent"
	"github.com/fairlead/fairlead/e2e/lab/guest"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/e2e/lab/wire"
)

// VMConfig configures a command that runs as root on a kernel with IPVS, without a cluster.
type VMConfig struct {
	Lab, Root, Kernel, Memory string
	// Servers is like Config.Servers.
	Servers []string
	// Disk is a file that the guest has as /dev/ubda; empty means none.
	Disk         string
	Progress     io.Writer
	Command, Env []string
	Dir          string
}

// RunVM runs the command and returns its exit status. It uses a guest only if the running kernel
// has no IPVS. The guest has the same file system, directory and environment.
func RunVM(ctx context.Context, config VMConfig) (status int, err error) {
	if len(config.Command) == 0 {
		return 0, errors.New("no COMMAND is given")
	}
	dir, err := newRunDir(config.Lab)
	if err != nil {
		return 0, err
	}
	booted := false
	defer func() { err = errors.Join(err, dir.close(!booted)) }()
	kernel, err := chooseKernel(ctx, config.Kernel, config.Root, config.Progress)
	if err != nil {
		return 0, fmt.Errorf("kernel: %w", err)
	}
	if config.Disk != "" && guest.IsEmulated(kernel) {
		return 0, fmt.Errorf("--disk needs User-Mode Linux: leave out --kernel %s", config.Kernel)
	}
	unpacked, err := getServers(ctx, config.Root, dir, config.Progress, config.Servers)
	if err != nil {
		return 0, fmt.Errorf("packages: %w", err)
	}
	m := machine.New(dir.prefix())
	command := machine.Command{
		Host: topology.ControlPlane, Argv: config.Command, Env: config.Env, Dir: config.Dir,
	}
	if kernel == HostKernel {
		booted = true
		command.Host = "host"
		if err := m.Adopt(command.Host, unpacked.overlays...); err != nil {
			return 0, err
		}
		return follow(m.StartForeground(command,
			wire.Stdio{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}))
	}
	families := topology.Families{V4: true}
	network := families.ControlPlaneNetwork(machine.Link{Name: guest.Tap, Kind: machine.Tap})
	if err := m.Add(machine.Host{Name: topology.ControlPlane, Network: network, Overlays: unpacked.overlays}); err != nil {
		return 0, err
	}
	vm, err := startGuest(m, dir, guest.Config{
		Kernel: kernel, Memory: config.Memory, Disk: config.Disk, Families: families,
	})
	if err != nil {
		return 0, err
	}
	client, err := awaitGuest(ctx, m, dir, families, vm)
	if err != nil {
		return 0, err
	}
	booted = true
	command.Host = topology.Fabric
	return follow(client.Start(ctx, command,
		wire.Stdio{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}))
}

// awaitGuest waits for the boot of a guest, or for a signal.
func awaitGuest(
	ctx context.Context, m *machine.Machine, dir *runDir, families topology.Families, vm wire.Process,
) (*agent.Client, error) {
	booting, stop := untilSignal(ctx)
	defer stop()
	client, err := guest.Await(booting, m, topology.ControlPlane, families, vm)
	if interrupted := context.Cause(booting); interrupted != nil {
		return nil, interrupted
	}
	if err != nil {
		return nil, fmt.Errorf("guest: %w (logs: %s)", err, dir.logs())
	}
	return client, nil
}

// follow waits for a command, unless its start failed.
func follow(process wire.Process, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	return awaitCommand(process, nil)
}

// awaitCommand waits for a command and passes signals on to it. It also ends when lost is closed.
func awaitCommand(process wire.Process, lost <-chan struct{}) (int, error) {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, forwarded...)
	defer signal.Stop(signals)
	type end struct {
		status int
		err    error
	}
	ended := make(chan end, 1)
	go func() {
		status, err := process.Wait()
		ended <- end{status, err}
	}()
	var failure error
	for {
		select {
		case e := <-ended:
			return e.status, errors.Join(failure, e.err)
		case s := <-signals:
			forwardSignal(process, s)
		case <-lost:
			lost, failure = nil, errors.New("the agent's side is lost")
			forwardSignal(process, terminate)
		}
	}
}
