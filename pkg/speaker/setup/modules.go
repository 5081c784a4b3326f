package setup

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
)

// nftModules are the kernel modules that the rules of package nftables need.
var nftModules = []string{
	"nf_tables", "nf_conntrack", "nf_conntrack_netlink", "nf_nat", "nft_chain_nat", "nft_ct", "nft_nat", "nft_masq",
	"nft_fib_ipv4", "nft_fib_ipv6", "nft_fib_inet",
}

// nftModules returns the modules that the rules of this host need.
func (l *Layers) nftModules() []string {
	if l.needs().Conntrack {
		return nftModules
	}
	return []string{"nf_tables", "nft_fib_ipv4", "nft_fib_ipv6", "nft_fib_inet"}
}

// moduleState says what is known of a kernel module without asking the kernel for it.
type moduleState int

const (
	// moduleUnknown is not loaded, and no index tells more: a container may lack /lib/modules.
	moduleUnknown moduleState = iota
	moduleActive              // loaded or built in
	moduleLoadable
	moduleMissing
)

// modules knows the kernel's modules from files. Any request to the kernel could load one.
type modules struct {
	root    fs.FS
	release string
	// canLoad is false for a kernel that was built without modules, or loads no further ones.
	canLoad bool
	// index has the modules of /lib/modules. It is nil without that directory.
	index map[string]moduleState
}

func hostModules() *modules { return readModules(os.DirFS("/")) }

func readModules(root fs.FS) *modules {
	read := func(name string) string {
		text, _ := fs.ReadFile(root, name) // each file may be absent
		return strings.TrimSpace(string(text))
	}
	m := &modules{
		root: root, release: read("proc/sys/kernel/osrelease"), canLoad: read("proc/sys/kernel/modules_disabled") == "0",
	}
	directory := path.Join("lib/modules", m.release)
	installed, builtIn := read(directory+"/modules.dep"), read(directory+"/modules.builtin")
	if installed == "" {
		return m
	}
	m.index = map[string]moduleState{}
	if m.canLoad {
		m.add(installed, moduleLoadable)
	}
	for _, parameter := range strings.Fields(read("proc/cmdline")) {
		if names, found := strings.CutPrefix(parameter, "module_blacklist="); found {
			m.add(strings.ReplaceAll(names, ",", "\n"), moduleMissing)
		}
	}
	m.add(builtIn, moduleActive)
	return m
}

// add records the modules of a list whose lines begin like kernel/net/ipv4/ipip.ko.xz (modules.dep(5)).
func (m *modules) add(list string, state moduleState) {
	for line := range strings.Lines(list) {
		file, _, _ := strings.Cut(strings.TrimSpace(line), ".ko")
		m.index[strings.ReplaceAll(path.Base(file), "-", "_")] = state
	}
}

func (m *modules) state(name string) moduleState {
	if _, err := fs.Stat(m.root, "sys/module/"+name); err == nil {
		return moduleActive
	}
	if state, listed := m.index[name]; listed {
		return state
	}
	if m.index != nil {
		return moduleMissing
	}
	return moduleUnknown
}

// filterByState returns the modules of a list that have one of the states.
func (m *modules) filterByState(names []string, states ...moduleState) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !slices.Contains(states, m.state(name)) })
}

// mayLoad reports whether a request to the kernel could load one of the modules.
func (m *modules) mayLoad(names ...string) bool {
	return m.canLoad && len(m.filterByState(names, moduleLoadable, moduleUnknown)) > 0
}

// modprobeRemedy returns the remedy for modules that the kernel lacks.
func modprobeRemedy(names []string) string {
	return "run modprobe -a " + strings.Join(names, " ") + " on the host. If that fails, install the kernel's extra modules package, " +
		"or boot a kernel that has these modules"
}
