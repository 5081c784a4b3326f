package driver

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/fairlead/fairlead/e2e/lab/agent"
	"github.com/fairlead/fairlead/e2e/lab/guest"
	"github.com/fairlead/fairlead/e2e/lab/machine"
	"github.com/fairlead/fairlead/e2e/lab/product"
	"github.com/fairlead/fairlead/e2e/lab/topology"
	"github.com/fairlead/fairlead/e2e/lab/wire"
)

// nativeUplink is the fabric's end of the veth to the control plane if there is no guest.
const nativeUplink = "uplink0"

// debianPrefix stands before a suite in the name of a kernel, as in debian:trixie.
const debianPrefix = "debian:"

// bpfKernel replaces User-Mode Linux, which has no BPF JIT.
const bpfKernel = debianPrefix + "trixie"

// preparePackages installs missing commands, and unpacks the servers.
func (d *Driver) preparePackages(ctx context.Context) (err error) {
	// The lab and kube-proxy run these commands on hosts.
	sets, commands := []string{"lab"}, []string{"modprobe", "ip", "nft", "iptables", "ipset", "conntrack", "setpriv"}
	if slices.Contains(d.config.Servers, AllServers) {
		sets = append(sets, "tests")
		commands = append(commands, "ping", "tcpdump", "openssl")
	}
	if d.config.hasCilium() {
		sets = append(sets, "cilium")
		commands = append(commands, ciliumCompiler, "ethtool")
	}
	if d.config.hasCalico() {
		sets, commands = append(sets, "plugin"), append(commands, "ethtool")
	}
	if slices.ContainsFunc(commands, isMissing) {
		script := exec.CommandContext(ctx, filepath.Join(d.config.Root, "e2e/packages.sh"), sets...)
		script.Stdout, script.Stderr = d.config.Progress, d.config.Progress
		if err := script.Run(); err != nil {
			return fmt.Errorf("run %s: %w", script, err)
		}
	}
	d.servers, err = getServers(ctx, d.config.Root, d.dir, d.config.Progress, d.config.serverPackages())
	return err
}

func isMissing(command string) bool {
	_, err := exec.LookPath(command)
	return err != nil
}

// loadBridgeFilter loads the module br_netfilter, which flannel needs. The module would send the
// packets of the machine's own bridges through its firewall, so that is switched off again.
func loadBridgeFilter(ctx context.Context) error {
	if exists("/proc/sys/net/bridge") {
		return nil
	}
	const script = "modprobe br_netfilter && " +
		"for file in /proc/sys/net/bridge/bridge-nf-call-*; do echo 0 >$file; done"
	if out, err := exec.CommandContext(ctx, "sh", "-c", script).CombinedOutput(); err != nil {
		return fmt.Errorf("load br_netfilter: %w: %s: boot a guest with --kernel $(e2e/kernel/get.sh)",
			err, bytes.TrimSpace(out))
	}
	return nil
}

// chooseKernel returns HostKernel or the path of a guest's kernel.
func (d *Driver) chooseKernel(ctx context.Context) (string, error) {
	needsBPF := d.config.hasCilium() || d.config.hasCalicoEBPF()
	if needsBPF && d.config.Kernel == "" && !guest.HasIPVS(ctx) {
		return chooseKernel(ctx, bpfKernel, d.config.Root, d.config.Progress)
	}
	if d.config.Without != "" && d.config.Kernel == "" {
		return get(ctx, d.config.Root, "kernel", d.config.Progress)
	}
	return chooseKernel(ctx, d.config.Kernel, d.config.Root, d.config.Progress)
}

func chooseKernel(ctx context.Context, kernel, root string, progress io.Writer) (string, error) {
	suite, ofDebian := strings.CutPrefix(kernel, debianPrefix)
	switch {
	case ofDebian:
		return get(ctx, root, "kernel/debian", progress, suite)
	case kernel == HostKernel:
		return kernel, nil
	case kernel != "":
		return filepath.Abs(kernel)
	case guest.HasIPVS(ctx):
		return HostKernel, nil
	}
	if progress != nil {
		_, _ = fmt.Fprintln(progress, "lab: kernel without ip_vs: booting a guest")
	}
	return get(ctx, root, "kernel", progress)
}

// get runs e2e/NAME/get.sh, which prints the path of its result. The script reuses earlier results.
// Only one runs at a time.
func get(ctx context.Context, root, name string, progress io.Writer, args ...string) (string, error) {
	lock, err := os.OpenFile(filepath.Join(registry, ".get-"+filepath.Base(name)), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return "", fmt.Errorf("lock %s: %w", name, err)
	}
	defer func() { _ = lock.Close() }()
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX); err != nil {
		return "", fmt.Errorf("lock %s: %w", name, err)
	}
	script := filepath.Join(root, "e2e", name, "get.sh")
	var out bytes.Buffer
	command := exec.CommandContext(ctx, script, args...)
	command.Stdout, command.Stderr = &out, progress
	if err := command.Run(); err != nil {
		return "", fmt.Errorf("run %s: %w", script, err)
	}
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	return lines[len(lines)-1], nil
}

// startAgent starts the agent and connects to it.
func (d *Driver) startAgent(ctx context.Context) error {
	var process wire.Process
	var err error
	if d.config.Kernel == HostKernel {
		process, err = d.startNativeAgent()
	} else {
		process, err = startGuest(d.local, d.dir, guest.Config{
			Kernel: d.config.Kernel, Memory: d.config.Memory, Families: d.config.Families, Without: d.config.Without,
		})
	}
	if err != nil {
		return err
	}
	go func() {
		// The agent ends at the latest when the namespaces of the run are removed.
		_, _ = process.Wait()
		close(d.died)
	}()
	d.remote, err = guest.Await(ctx, d.local, topology.ControlPlane, d.config.Families, process)
	if err == nil && d.config.Kernel != HostKernel {
		d.progress("guest booted (%s)", d.elapsed())
	}
	return err
}

// loadModules does the work of the speakers' init container in a guest with modules. All nodes share the
// guest's kernel, which loads all other modules on demand.
func (d *Driver) loadModules(ctx context.Context) error {
	if !guest.IsEmulated(d.config.Kernel) || d.config.Product == ProductNone {
		return nil
	}
	return d.do(ctx, topology.Fabric, nil, d.placed(product.Speaker), "prepare")
}

// pinTracing adds a rule with nftrace that no packet reaches. The kernel patches its own code for the first and the last such
// rule, and an emulated guest sometimes panics if its other processor runs that code meanwhile.
func (d *Driver) pinTracing(ctx context.Context) error {
	if !guest.IsEmulated(d.config.Kernel) {
		return nil
	}
	return d.do(ctx, topology.Fabric, nil, "nft", "table inet lab-trace { chain unused { meta nftrace set 1; }; }")
}

func (d *Driver) startNativeAgent() (wire.Process, error) {
	log, err := os.Create(d.dir.log("agent"))
	if err != nil {
		return nil, fmt.Errorf("make log: %w", err)
	}
	argv := []string{
		d.dir.lab(), "agent", "--uplink", nativeUplink, "--families", d.config.Families.String(),
		"--prefix", d.dir.prefix(),
	}
	// The agent adopts the namespace. The driver no longer needs it as a host.
	d.mu.Lock()
	delete(d.localHosts, topology.Fabric)
	d.mu.Unlock()
	env := []string{"PATH=" + agent.Path, "HOME=" + d.dir.state()}
	command := machine.Command{Host: topology.Fabric, Argv: argv, Env: env, Dir: "/"}
	return d.local.Start(command, wire.Stdio{Out: log, Err: log})
}

func startGuest(m *machine.Machine, dir *runDir, config guest.Config) (wire.Process, error) {
	console, err := os.Create(dir.log("guest"))
	if err != nil {
		return nil, fmt.Errorf("make log: %w", err)
	}
	if !guest.IsEmulated(config.Kernel) {
		config.Processors, dir.processorLock, err = takeProcessor(registry)
	}
	if err != nil {
		return nil, err
	}
	config.Lab, config.Dir, config.Console = dir.lab(), dir.state(), console
	return guest.Boot(m, topology.ControlPlane, config)
}
