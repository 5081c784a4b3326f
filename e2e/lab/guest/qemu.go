package guest

import (
	"path/filepath"
	"strings"

	"github.com/fairlead/fairlead/e2e/lab/agent"
	"github.com/fairlead/fairlead/e2e/lab/machine"
)

// IsEmulated reports whether a kernel is one of e2e/kernel/debian/get.sh, which boots in qemu.
func IsEmulated(kernel string) bool { return filepath.Base(kernel) == "vmlinuz" }

// qemu returns the command for a guest with two processors in software emulation, which needs nothing of the
// machine's kernel. Such a guest computes all the time, so it gets no priority.
func qemu(host string, config Config) machine.Command {
	directory := filepath.Dir(config.Kernel)
	parameters := []string{
		"console=ttyS0", "quiet", "panic=-1",
		"tsc=reliable", "no_timer_check", "nosoftlockup", // a busy machine stalls the guest
		"norandmaps", // qemu translates a program once, unless its addresses change
		"mitigations=off", "cryptomgr.notests", "init_on_alloc=0", "apparmor=0",
		"lab_kernel=" + directory, "lab_programs=" + filepath.Dir(resolved(config.Lab)),
	}
	if config.Without != "" {
		parameters = append(parameters, "module_blacklist="+config.Without)
	}
	parameters = append(parameters, "--", config.Lab)
	parameters = append(parameters, agentArgs(config)...)
	const share = "local,path=/,security_model=passthrough,multidevs=remap"
	argv := []string{
		"qemu-system-x86_64", "-nodefaults", "-no-user-config", "-display", "none", "-no-reboot", "-serial", "stdio",
		"-accel", "tcg,thread=multi", "-cpu", "Nehalem", "-smp", "2", "-m", config.Memory,
		"-kernel", config.Kernel, "-initrd", filepath.Join(directory, "initrd"), "-append", strings.Join(parameters, " "),
		"-virtfs", share + ",mount_tag=root,id=root", "-virtfs", share + ",mount_tag=cached,id=cached,readonly=on",
		"-netdev", "tap,id=uplink,ifname=" + Tap + ",script=no,downscript=no",
		"-device", "virtio-net-pci,netdev=uplink,romfile=", "-device", "virtio-rng-pci",
	}
	return machine.Command{Host: host, Argv: argv, Env: []string{"PATH=" + agent.Path, "HOME=" + config.Dir}, Dir: "/"}
}

// resolved returns a path without symbolic links, if the file exists.
func resolved(path string) string {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	return path
}
