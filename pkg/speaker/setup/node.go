// Package setup prepares the kernel of a node for fairlead-speaker and fairlead-lb. It loads kernel modules,
// checks the requirements (the command check), opens IPVS, nftables and the interfaces, and removes all state
// again (the command cleanup). It also has what both programs share around the speaker: signals, the watchdog, and
// ARP and NDP probes for the election.
package setup

import (
	"fmt"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

// Node says where and how a datapath works on this node.
type Node struct {
	Placement   string
	ProcSysNet  string
	StateDir    string
	IdleTimeout IdleTimeout
	// NoPolicyLoop sends packets to pods of this node directly, without the policy loop: see model.LoopOut.
	NoPolicyLoop bool
	// NoTickle turns package tickle off.
	NoTickle bool
	// Table is the name of the nftables table. Empty: the name for speakers.
	Table string
	// Cautious makes Cleanup leave what other programs may have come to use.
	Cautious bool
}

// StandaloneTable is the nftables table of fairlead-lb, which may run beside a speaker.
const StandaloneTable = "fairlead-lb"

func (n *Node) standalone() bool { return n.Table == StandaloneTable }

// Placements of the datapath.
const (
	placementHost     = "host"
	placementIsolated = "isolated"
)

// AddFlags adds the flags with their defaults.
func (n *Node) AddFlags(flags *pflag.FlagSet) {
	flags.StringVar(
		&n.Placement,
		"placement",
		placementHost,
		"where IPVS and the nftables rules run: host (in the node's network namespace) or isolated (in a separate network namespace)",
	)
	n.IdleTimeout.AddFlag(flags)
	flags.BoolVar(&n.NoPolicyLoop, "no-policy-loop", false, "send the first packet of a connection directly to pods on this node, "+
		"bypassing netfilter's forward hook. Network plugins such as Calico then do not enforce NetworkPolicies for these connections")
	flags.StringVar(&n.ProcSysNet, "proc-sys-net", "/proc/sys/net",
		"path of a writable mount of the node's /proc/sys/net, which is normally read-only in a container")
	flags.StringVar(
		&n.StateDir,
		"state-dir",
		"/run/fairlead",
		"directory on the node for state that must survive a restart of the speaker: the original sysctl values and the network "+
			"namespace of --placement=isolated",
	)
}

// Validate returns an error for the first invalid value.
func (n *Node) Validate() error {
	if n.Placement != placementHost && n.Placement != placementIsolated {
		return fmt.Errorf("invalid --placement %q: must be %s or %s", n.Placement, placementHost,
			placementIsolated)
	}
	return nil
}

// Isolated reports whether the datapath has a network namespace of its own.
func (n *Node) Isolated() bool { return n.Placement == placementIsolated }

// namespacePath returns the mount path of the isolated datapath's namespace.
func (n *Node) namespacePath() string { return filepath.Join(n.StateDir, "netns") }

// sysctls returns the sysctls of one side. An empty side means the host's sysctls in host
// placement.
func (n *Node) sysctls(side sysctl.Side, link string) *sysctl.Sysctls {
	s := &sysctl.Sysctls{Root: n.ProcSysNet, Side: side, Link: link}
	if side != sysctl.Inside { // those go with their namespace
		s.Record = filepath.Join(n.StateDir, "sysctls.json")
	}
	return s
}
