// Package sysctl sets the kernel parameters that the datapath needs, such as ip_forward, rp_filter, strict ARP,
// proxy NDP and those of IPVS. It also checks a node's capabilities, and reports missing features that it cannot
// provide.
//
// The package owns the sysctls of list.go, in one network namespace, and sets each to the value that the
// datapath needs. The original values are recorded. Only Undo restores them, except for values that other
// programs may depend on. The package loads no modules and changes no firewall.
//
// A sysctl may change again later. Callers repeat Apply to correct it.
package sysctl

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// State says what to do about a finding.
type State string

// The states of findings.
const (
	OK       State = "ok"
	Fixed    State = "fixed"     // the value was wrong and has been corrected
	AtStart  State = "at start"  // the program corrects the value when it starts
	Note     State = "note"      // possibly a problem, but the node is usable
	NeedsYou State = "needs you" // the user must fix it, or the datapath does not work
)

// Finding is the result of checking one requirement.
type Finding struct {
	What   string // the requirement, for example "CAP_NET_ADMIN"
	State  State
	Detail string // the problem, unless the state is OK
	Why    string // the purpose of the requirement
	Remedy string
}

// Config configures Check.
type Config struct {
	// Proc is the mount point of procfs. The default is /proc.
	Proc string
	// Isolated says that the datapath runs in a separate network namespace.
	Isolated bool
	// IPVS and NFTables test the kernel features of the datapath, and return an error that says what is missing. A nil
	// function skips the test.
	IPVS, NFTables func() error
	// Namespace opens the network namespace of an isolated datapath, and reports whether it had to
	// create it.
	Namespace func() (made bool, err error)
}

// Bits of the capability sets (linux/capability.h).
const (
	capNetAdmin = 12
	capNetRaw   = 13
	capSysAdmin = 21
)

// Check returns a finding for every requirement of the datapath, in a fixed order, including
// satisfied ones.
func Check(cfg Config) []Finding {
	proc := cfg.Proc
	if proc == "" {
		proc = "/proc"
	}

	findings := []Finding{
		checkCapability(proc, "CAP_NET_ADMIN", capNetAdmin,
			"to configure IPVS and nftables, and to add VIPs to interfaces"),
		checkCapability(proc, "CAP_NET_RAW", capNetRaw,
			"to announce VIPs with ARP and NDP"),
	}
	if cfg.Isolated {
		findings = append(findings, checkCapability(proc, "CAP_SYS_ADMIN", capSysAdmin,
			"to enter the datapath's network namespace"),
			runFix(cfg.Namespace, Finding{
				What: "network namespace", Why: "to separate the datapath from the host",
				Remedy: "mount the host's /run/fairlead, and add a privileged init container with mountPropagation Bidirectional " +
					"that runs fairlead-speaker prepare --placement=isolated. The Helm value placement=isolated does both",
			}))
	}

	balancer := runCheck(cfg.IPVS, Finding{
		What: "IPVS", Why: "to balance connections",
		Remedy: "run modprobe ip_vs on the host, then restart Fairlead. To load the module at every boot, add ip_vs to a file in " +
			"/etc/modules-load.d",
	})
	if inUserNamespace(proc) {
		balancer = blameUserNamespace(balancer)
	}

	findings = append(findings, balancer,
		runCheck(cfg.NFTables, Finding{
			What:   "nftables",
			Why:    "to close unused ports on VIPs, and for SNAT of forwarded packets",
			Remedy: "use a kernel with nf_tables (CONFIG_NF_TABLES_INET)",
		}))
	return append(findings, checkIPv6(proc))
}

func runCheck(f func() error, finding Finding) Finding {
	if f == nil {
		finding.State = OK
		return finding
	}
	return runFix(func() (bool, error) { return false, f() }, finding)
}

// runFix calls f, which checks one requirement and may correct it, and returns finding with the resulting state.
func runFix(f func() (changed bool, err error), finding Finding) Finding {
	changed, err := f()
	switch {
	case err != nil:
		finding.State = NeedsYou
		finding.Detail = err.Error()
	case changed:
		finding.State = Fixed
	default:
		finding.State = OK
	}
	return finding
}

func checkCapability(proc, name string, bit uint, why string) Finding {
	finding := Finding{
		What: name, State: NeedsYou, Why: why,
		Remedy: fmt.Sprintf("add %s to the container's capabilities (securityContext), or run as "+
			"root", strings.TrimPrefix(name, "CAP_")),
	}

	status, err := os.ReadFile(filepath.Join(proc, "self", "status"))
	if err != nil {
		finding.Detail = err.Error()
		return finding
	}
	effective, err := parseCapabilities(string(status))
	if err != nil {
		finding.Detail = err.Error()
		return finding
	}

	if effective&(1<<bit) != 0 {
		finding.State = OK
	} else {
		finding.Detail = fmt.Sprintf("the effective capabilities are %#x", effective)
	}
	return finding
}

// parseCapabilities returns the effective capabilities from /proc/PID/status (proc(5)): a line
// "CapEff:" with 16 hexadecimal digits.
func parseCapabilities(status string) (uint64, error) {
	for line := range strings.Lines(status) {
		if value, ok := strings.CutPrefix(line, "CapEff:"); ok {
			return strconv.ParseUint(strings.TrimSpace(value), 16, 64)
		}
	}
	return 0, errors.New("/proc/self/status has no line CapEff")
}

func checkIPv6(proc string) Finding {
	finding := Finding{
		What: "IPv6", State: OK, Why: "for IPv6 VIPs",
		Remedy: "remove ipv6.disable=1 from the kernel command line, and set net.ipv6.conf.all.disable_ipv6=0",
	}

	name := filepath.Join(proc, "sys", "net", "ipv6", "conf", "all", "disable_ipv6")
	value, err := os.ReadFile(name)
	switch {
	case errors.Is(err, os.ErrNotExist):
		finding.State = Note
		finding.Detail = "the kernel does not support IPv6"
	case err != nil:
		finding.State = Note
		finding.Detail = err.Error()
	case strings.TrimSpace(string(value)) != "0":
		finding.State, finding.Detail = Note,
			"net.ipv6.conf.all.disable_ipv6 is "+strings.TrimSpace(string(value))
	}
	return finding
}

// IPv6State says whether a device can have IPv6 addresses. The zero value means that nothing is known to prevent that.
type IPv6State struct {
	// Unsupported is true if the kernel does not have IPv6.
	Unsupported bool
	// DisabledBy is the name of the sysctl that disables IPv6 on the device, or "".
	DisabledBy string
}

// ReadIPv6State returns the state of IPv6 on a device, or for a missing device the state that a new one gets. procSysNet
// is a mount of /proc/sys/net.
func ReadIPv6State(procSysNet, device string) IPv6State {
	exists := func(path string) bool {
		_, err := os.Stat(filepath.Join(procSysNet, path))
		return !errors.Is(err, os.ErrNotExist)
	}
	isSet := func(path string) bool {
		value, err := os.ReadFile(filepath.Join(procSysNet, path))
		return err == nil && strings.TrimSpace(string(value)) != "0"
	}
	if !exists("ipv6") {
		return IPv6State{Unsupported: exists("ipv4")}
	}

	const all = "ipv6/conf/all/disable_ipv6"
	own := "ipv6/conf/" + device + "/disable_ipv6"
	if !exists(own) {
		own = "ipv6/conf/default/disable_ipv6"
	}
	// Only the device's own value counts. A write to "all" changes every device, so that is the remedy if both are set.
	switch {
	case !isSet(own):
		return IPv6State{}
	case isSet(all):
		return IPv6State{DisabledBy: sysctlName(all)}
	}
	return IPv6State{DisabledBy: sysctlName(own)}
}
